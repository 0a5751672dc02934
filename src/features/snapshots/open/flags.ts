import { join } from 'node:path'

/** The files and flags of the scratch etcd and apiserver that serve a snapshot. Pure. */

export interface Ports {
  etcdPort: number
  apiPort: number
}

export const reader = 'reader'
export const etcdUrl = ({ etcdPort }: Ports): string => `https://127.0.0.1:${etcdPort}`
export const apiUrl = ({ apiPort }: Ports): string => `https://127.0.0.1:${apiPort}`

/** Other local users can reach loopback too, so clients need a certificate. Paths are in the snapshot's directory. */
export const etcdFlags = (ports: Ports): string[] => [
  '--data-dir=etcd',
  `--listen-client-urls=${etcdUrl(ports)}`,
  `--advertise-client-urls=${etcdUrl(ports)}`,
  '--listen-peer-urls=unix://peers:0',
  '--client-cert-auth',
  '--trusted-ca-file=ca.crt',
  '--cert-file=server.crt',
  '--key-file=server.key',
  '--heartbeat-interval=20',
  '--election-timeout=200',
  `--quota-backend-bytes=${2 ** 36}`,
  '--unsafe-no-fsync',
]

const admissionThatCalls = [
  'MutatingAdmissionWebhook',
  'ValidatingAdmissionWebhook',
  'MutatingAdmissionPolicy',
  'ValidatingAdmissionPolicy',
]

export const apiserverFlags = (
  ports: Ports,
  prefix: string,
  serviceCidr: string,
  hasKeys: boolean,
): string[] => [
  '--bind-address=127.0.0.1',
  '--advertise-address=127.0.0.1',
  `--secure-port=${ports.apiPort}`,
  '--tls-cert-file=server.crt',
  '--tls-private-key-file=server.key',
  `--etcd-servers=${etcdUrl(ports)}`,
  `--etcd-prefix=${prefix}`,
  '--etcd-cafile=ca.crt',
  '--etcd-certfile=server.crt',
  '--etcd-keyfile=server.key',
  `--service-cluster-ip-range=${serviceCidr}`,
  ...(hasKeys ? ['--encryption-provider-config=encryption.json'] : []),
  // Ignore the credentials and RBAC roles of the snapshot's cluster.
  '--client-ca-file=ca.crt',
  '--anonymous-auth=false',
  '--service-account-issuer=https://snapshot.invalid',
  '--service-account-key-file=server.crt',
  '--service-account-signing-key-file=server.key',
  '--authorization-mode=ABAC',
  '--authorization-policy-file=policy.jsonl',
  // It must not call the webhooks, aggregated APIs and kubelets that the snapshot refers to.
  '--egress-selector-config-file=egress.json',
  `--disable-admission-plugins=${admissionThatCalls.join()}`,
  // The watch cache would load all objects into memory.
  '--watch-cache=false',
  '--endpoint-reconciler-type=none',
  '--etcd-compaction-interval=0',
  '--enable-priority-and-fairness=false',
  '--profiling=false',
]

/** File contents by name. */
export function apiserverFiles(folder: string): Record<string, string> {
  const nowhere = { proxyProtocol: 'HTTPConnect', transport: { uds: { udsName: join(folder, 'no-socket') } } }
  return {
    'policy.jsonl': JSON.stringify({
      apiVersion: 'abac.authorization.kubernetes.io/v1beta1',
      kind: 'Policy',
      spec: {
        user: reader,
        readonly: true,
        apiGroup: '*',
        namespace: '*',
        resource: '*',
        nonResourcePath: '*',
      },
    }),
    'egress.json': JSON.stringify({
      apiVersion: 'apiserver.k8s.io/v1beta1',
      kind: 'EgressSelectorConfiguration',
      egressSelections: ['cluster', 'controlplane'].map((name) => ({ name, connection: nowhere })),
    }),
  }
}
