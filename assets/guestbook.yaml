# The application of `holdfast demo`: two web servers behind a load balancer, which keep one file on a shared claim.
# POST /?NAME adds an entry. GET /?all returns every entry, and GET / a summary.
apiVersion: v1
kind: Namespace
metadata: { name: holdfast-guestbook }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: guestbook, namespace: holdfast-guestbook }
data:
  index.cgi: |
    #!/bin/sh
    entries=/data/entries
    answer() { printf 'Status: %s\r\nContent-Type: text/plain\r\n\r\n' "$1"; }
    if [ "$REQUEST_METHOD" = POST ]; then
      if printf '%s\n' "$QUERY_STRING" >>"$entries"; then answer '201 Created'; else answer '500 Not Stored'; fi
    else
      answer '200 OK'
      [ -e "$entries" ] || entries=/dev/null
      if [ "$QUERY_STRING" = all ]; then cat "$entries"; else echo "$(hostname) has $(wc -l <"$entries") entries"; fi
    fi
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: guestbook, namespace: holdfast-guestbook }
spec:
  storageClassName: standard
  accessModes: [ReadWriteMany]
  resources:
    requests: { storage: 10Mi }
---
apiVersion: v1
kind: Service
metadata: { name: guestbook, namespace: holdfast-guestbook }
spec:
  type: LoadBalancer
  selector: { app: guestbook }
  ports:
    - { port: 80, targetPort: 8080 }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: guestbook, namespace: holdfast-guestbook }
spec:
  replicas: 2
  selector:
    matchLabels: { app: guestbook }
  template:
    metadata:
      labels: { app: guestbook }
    spec:
      # httpd ignores SIGTERM as a container's first process.
      terminationGracePeriodSeconds: 1
      automountServiceAccountToken: false
      securityContext: { runAsUser: 65534, runAsGroup: 65534 }
      containers:
        - name: web
          image: holdfast.dev/busybox:1
          imagePullPolicy: Never
          command: [httpd, -f, -p, "8080", -h, /www]
          readinessProbe:
            tcpSocket: { port: 8080 }
            periodSeconds: 1
          volumeMounts:
            - { name: program, mountPath: /www/cgi-bin }
            - { name: data, mountPath: /data }
      volumes:
        - name: program
          configMap: { name: guestbook, defaultMode: 365 } # r-xr-xr-x
        - name: data
          persistentVolumeClaim: { claimName: guestbook }
