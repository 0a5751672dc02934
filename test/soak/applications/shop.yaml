# PostgreSQL on a local-path volume, and an admission webhook. cert-manager issues their certificate from a private CA.
apiVersion: v1
kind: Namespace
metadata: { name: shop }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: { name: self-signed, namespace: shop }
spec: { selfSigned: {} }
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: { name: ca, namespace: shop }
spec:
  isCA: true
  commonName: shop
  secretName: ca
  issuerRef: { name: self-signed }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: { name: ca, namespace: shop }
spec:
  ca: { secretName: ca }
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: { name: tls, namespace: shop }
spec:
  dnsNames: [db.shop.svc, hook.shop.svc]
  secretName: tls
  issuerRef: { name: ca }
---
apiVersion: v1
kind: Secret
metadata: { name: db, namespace: shop }
stringData: { PGPASSWORD: not-a-secret }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: db, namespace: shop }
immutable: true
data:
  PATH: /usr/lib/postgresql/15/bin:/usr/bin
  PGDATA: /data/15
  PGUSER: shop
  PGDATABASE: postgres
  PGSSLMODE: verify-full
  PGSSLROOTCERT: /tls/ca.crt
  PGCONNECT_TIMEOUT: "3"
---
apiVersion: v1
kind: Service
metadata: { name: db, namespace: shop }
spec:
  selector: { app: db }
  ports: [{ port: 5432 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db, namespace: shop }
spec:
  serviceName: db
  selector:
    matchLabels: { app: db }
  template:
    metadata:
      labels: { app: db }
    spec:
      securityContext: { runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534 }
      containers:
        - name: postgres
          image: holdfast.dev/applications:1
          command:
            - bash
            - -ec
            - |
              if [ ! -d "$PGDATA" ]; then
                initdb --no-sync --username "$PGUSER" --pwfile <(echo "$PGPASSWORD")
                echo 'hostssl all all all scram-sha-256' >"$PGDATA/pg_hba.conf"
              fi
              exec postgres -h '*' -k /tmp --ssl=on --ssl_cert_file=/tls/tls.crt --ssl_key_file=/tls/tls.key
          envFrom:
            - configMapRef: { name: db }
            - secretRef: { name: db }
          readinessProbe:
            exec: { command: [pg_isready, -h, /tmp] }
            periodSeconds: 2
            timeoutSeconds: 5
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tls, mountPath: /tls }
      volumes:
        - name: tls
          secret: { secretName: tls, defaultMode: 288 } # r--r-----
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        storageClassName: local-path
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 200Mi }
---
apiVersion: v1
kind: Service
metadata: { name: hook, namespace: shop }
spec:
  selector: { app: hook }
  ports: [{ port: 443, targetPort: 8080 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: hook, namespace: shop }
spec:
  selector:
    matchLabels: { app: hook }
  template:
    metadata:
      labels: { app: hook }
    spec:
      containers:
        - name: hook
          image: holdfast.dev/probe:1
          command: [/probe, webhook, /tls]
          readinessProbe:
            tcpSocket: { port: 8080 }
            periodSeconds: 1
          volumeMounts:
            - { name: tls, mountPath: /tls }
      volumes:
        - name: tls
          secret: { secretName: tls }
