# A namespace with one of each kind that needs care.
apiVersion: v1
kind: List
items:
  - { apiVersion: v1, kind: Namespace, metadata: { name: shop, labels: { team: shop } } }
  - apiVersion: v1
    kind: ServiceAccount
    metadata: { name: default, namespace: shop }
    imagePullSecrets: [{ name: registry }]
  - {
      apiVersion: v1,
      kind: Secret,
      metadata: { name: db, namespace: shop },
      stringData: { password: swordfish },
    }
  - apiVersion: v1
    kind: Secret
    metadata: { name: token, namespace: shop, annotations: { kubernetes.io/service-account.name: default } }
    type: kubernetes.io/service-account-token
  - { apiVersion: v1, kind: ConfigMap, metadata: { name: settings, namespace: shop }, data: { colour: red } }
  - apiVersion: v1
    kind: Service
    metadata: { name: web, namespace: shop }
    spec:
      {
        type: NodePort,
        clusterIP: 10.96.0.10,
        selector: { app: web },
        ports: [{ port: 80, nodePort: 30010 }],
      }
  - apiVersion: v1
    kind: Service
    metadata: { name: old, namespace: shop }
    spec:
      {
        type: NodePort,
        clusterIP: 10.96.0.11,
        selector: { app: web },
        ports: [{ port: 80, nodePort: 30011 }],
      }
  - apiVersion: apps/v1
    kind: Deployment
    metadata: { name: web, namespace: shop }
    spec:
      strategy: { type: Recreate }
      selector: { matchLabels: { app: web } }
      template: { metadata: { labels: { app: web } }, spec: { containers: [{ name: web, image: "web:1" }] } }
  - apiVersion: v1
    kind: PersistentVolume
    metadata: { name: retained }
    spec:
      capacity: { storage: 1Gi }
      accessModes: [ReadWriteOnce]
      persistentVolumeReclaimPolicy: Retain
      csi: { driver: example.com, volumeHandle: retained }
      claimRef: { namespace: shop, name: data-db-0 }
  - apiVersion: v1
    kind: PersistentVolume
    metadata: { name: doomed, annotations: { pv.kubernetes.io/provisioned-by: example.com } }
    spec:
      capacity: { storage: 1Gi }
      accessModes: [ReadWriteOnce]
      persistentVolumeReclaimPolicy: Delete
      csi: { driver: example.com, volumeHandle: doomed }
      claimRef: { namespace: shop, name: scratch }
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: { name: scratch, namespace: shop }
    spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: { name: db, namespace: shop }
    spec:
      selector: { matchLabels: { app: db } }
      # Go and JavaScript write these signs and keys differently, and a ControllerRevision keeps them as bytes.
      template:
        metadata: { labels: { app: db }, annotations: { "9": a, "10": b } }
        spec: { containers: [{ name: db, image: "db:1", args: ["init <in >out && serve"] }] }
      volumeClaimTemplates:
        - {
            metadata: { name: data },
            spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } },
          }
  - apiVersion: batch/v1
    kind: Job
    metadata: { name: migrate, namespace: shop }
    spec: { template: { spec: { restartPolicy: Never, containers: [{ name: migrate, image: "db:1" }] } } }
  - apiVersion: batch/v1
    kind: CronJob
    metadata: { name: report, namespace: shop }
    spec:
      schedule: 0 0 1 1 *
      jobTemplate:
        {
          spec:
            { template: { spec: { restartPolicy: Never, containers: [{ name: report, image: "db:1" }] } } },
        }
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: { name: widgets.example.com }
    spec:
      group: example.com
      scope: Namespaced
      names: { plural: widgets, kind: Widget }
      versions:
        - name: v1
          served: true
          storage: true
          subresources: { status: {} }
          schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
        - name: v2
          served: true
          storage: false
          schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
