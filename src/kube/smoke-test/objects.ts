import type { KubeObject } from '../api/api.ts'
import type { SmokeTestImage, SmokeTestNode } from './nodes.ts'

/** The Kubernetes objects that a smoke test creates. Pure. */

/** Set on test namespaces and pods. */
export const smokeTestLabel = 'holdfast.dev/trial'
/** Identifies the objects of one run, because runs can share a namespace. */
export const runLabel = 'holdfast.dev/trial-run'
/** The maximum duration of a smoke test. After it, the pods terminate and any sweep may delete the namespace. */
export const lifetimeSeconds = 120
export const smokeTestPort = 8080
export const busybox = '/bin/busybox'
/** A pod annotation with a name to resolve, two URLs, a counter and the API's addresses. It is set once all pods have IPs. */
export const targetsAnnotation = 'holdfast.dev/targets'
/** Served by the pods. It spans several packets, to expose MTU problems. */
const payload = { annotation: 'holdfast.dev/payload', text: 'x'.repeat(4096) }

/**
 * Serves the payload, and retries each step until it passes; the caller enforces the timeout. A lookup can go to any of
 * the DNS servers, so eight in a row must succeed.
 */
const script = `set -f; trap exit TERM; b=${busybox}
$b httpd -p ${smokeTestPort} -h /trial || exit
until [ -s /trial/targets ]; do $b sleep 0.1; done
read -r name service peer round apis </trial/targets
try() {
  step=$1; times=$2; shift 2; left=$times
  while [ $left -gt 0 ]; do
    if said=\`$b timeout 2 $b "$@" 2>&1\`; then left=$((left - 1)); continue; fi
    echo $step failed $said; left=$times; $b sleep 0.3
  done
  echo $step passed
}
try dns 8 nslookup -type=a $name &
try service 1 wget -qO /dev/null -Y off $service &
try network 1 wget -qO /dev/null -Y off $peer &
for api in $apis; do try $api 1 nc -w 1 \${api%:*} \${api##*:} </dev/null & done
$b sleep ${lifetimeSeconds} & wait`

export interface PodOptions {
  name: string
  run: string
  namespace: KubeObject
  priorityClass?: string | undefined
  node: SmokeTestNode
  image: SmokeTestImage
  /** Goes straight to the node's kubelet. */
  skipsScheduler: boolean
}

const ownedBy = ({ metadata }: KubeObject): object[] => [
  { apiVersion: 'v1', kind: 'Namespace', name: metadata?.name, uid: metadata?.uid, controller: true },
]

/** Keeps test pods from preempting workloads on a full node. The class is garbage-collected with the namespace. */
export const smokeTestPriorityClass = (namespace: KubeObject): object => ({
  metadata: { name: namespace.metadata?.name, ownerReferences: ownedBy(namespace) },
  value: 0,
  preemptionPolicy: 'Never',
})

/** Meets the `restricted` Pod Security level, and sets the requests and limits that quotas require. */
export function smokeTestPod({
  name,
  run,
  namespace,
  priorityClass,
  node,
  image,
  skipsScheduler,
}: PodOptions): object {
  const onNode = { matchFields: [{ key: 'metadata.name', operator: 'In', values: [node.name] }] }
  const required = { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [onNode] } }
  const container = {
    name: 'trial',
    image: image.name,
    imagePullPolicy: image.pullPolicy ?? 'Never',
    ...(image.hasBusybox && { command: [busybox, 'sh', '-c', script] }),
    resources: { requests: { cpu: '1m', memory: '8Mi' }, limits: { cpu: '1', memory: '64Mi' } },
    securityContext: {
      allowPrivilegeEscalation: false,
      capabilities: { drop: ['ALL'] },
      readOnlyRootFilesystem: true,
    },
    terminationMessagePolicy: 'FallbackToLogsOnError',
    volumeMounts: [{ name: 'trial', mountPath: '/trial' }],
  }
  const items = [
    { path: 'payload', fieldRef: { fieldPath: `metadata.annotations['${payload.annotation}']` } },
    { path: 'targets', fieldRef: { fieldPath: `metadata.annotations['${targetsAnnotation}']` } },
  ]
  return {
    metadata: {
      name,
      labels: { [smokeTestLabel]: image.hasBusybox ? 'server' : 'idle', [runLabel]: run },
      annotations: {
        [payload.annotation]: payload.text,
        'cluster-autoscaler.kubernetes.io/safe-to-evict': 'true',
      },
      // `kubectl drain` refuses to evict a pod that has no controller.
      ownerReferences: ownedBy(namespace),
    },
    spec: {
      ...(skipsScheduler ? { nodeName: node.name } : { affinity: { nodeAffinity: required } }),
      tolerations: node.taints.map(({ key, effect }) => ({ key, effect, operator: 'Exists' })),
      priorityClassName: priorityClass,
      restartPolicy: 'Never',
      activeDeadlineSeconds: lifetimeSeconds,
      // Otherwise a pod on a failed node would block namespace deletion.
      terminationGracePeriodSeconds: 0,
      automountServiceAccountToken: false,
      enableServiceLinks: false,
      securityContext: {
        runAsNonRoot: true,
        runAsUser: 65535,
        runAsGroup: 65535,
        seccompProfile: { type: 'RuntimeDefault' },
      },
      containers: [container],
      volumes: [{ name: 'trial', downwardAPI: { items } }],
    },
  }
}

export const smokeTestService = (run: string): object => ({
  metadata: { name: run, labels: { [runLabel]: run } },
  spec: { selector: { [smokeTestLabel]: 'server', [runLabel]: run }, ports: [{ port: smokeTestPort }] },
})

/** Overrides a default-deny policy, so that test pods can reach each other, any DNS server and the API. */
export const smokeTestPolicy = (run: string, apiPorts: readonly number[]): object => ({
  metadata: { name: run, labels: { [runLabel]: run } },
  spec: {
    podSelector: {},
    policyTypes: ['Ingress', 'Egress'],
    ingress: [{ from: [{ podSelector: {} }] }],
    egress: [
      { to: [{ podSelector: {} }] },
      { ports: ['UDP', 'TCP'].map((protocol) => ({ protocol, port: 53 })) },
      ...apiPorts.map((port) => ({ ports: [{ port }] })),
    ],
  },
})
