import type { Component, HostFacts, Pod } from './facts.ts'
import { edit, type Fix, moveAside, replace, restartKubelet, sudo } from './finding.ts'
import { podOf } from './links.ts'

/** Fixes that let kubeadm write one of its files again, without the API. */

/** What kubeadm passes in each flag, below /etc/kubernetes. Source: cmd/kubeadm/app/phases/{controlplane,etcd}. */
const usualFiles: Record<Component, Record<string, string>> = {
  etcd: {
    'cert-file': 'pki/etcd/server.crt',
    'key-file': 'pki/etcd/server.key',
    'peer-cert-file': 'pki/etcd/peer.crt',
    'peer-key-file': 'pki/etcd/peer.key',
    'trusted-ca-file': 'pki/etcd/ca.crt',
    'peer-trusted-ca-file': 'pki/etcd/ca.crt',
  },
  'kube-apiserver': {
    'client-ca-file': 'pki/ca.crt',
    'etcd-cafile': 'pki/etcd/ca.crt',
    'etcd-certfile': 'pki/apiserver-etcd-client.crt',
    'etcd-keyfile': 'pki/apiserver-etcd-client.key',
    'tls-cert-file': 'pki/apiserver.crt',
    'tls-private-key-file': 'pki/apiserver.key',
    'service-account-key-file': 'pki/sa.pub',
    'service-account-signing-key-file': 'pki/sa.key',
  },
  'kube-controller-manager': { kubeconfig: 'controller-manager.conf', 'root-ca-file': 'pki/ca.crt' },
  'kube-scheduler': { kubeconfig: 'scheduler.conf' },
}

const flag = (name: string, value: string | undefined): string[] => (value ? [`--${name}=${value}`] : [])

/** Without a version, kubeadm asks the internet for one. */
const phase = (host: HostFacts, ...words: string[]): string =>
  sudo(
    ...['kubeadm', 'init', 'phase', ...words],
    ...flag('kubernetes-version', /:(v[\d.]+)/.exec(podOf(host, 'kube-apiserver')?.image ?? '')?.[1]),
  )

const addressFlags = ({ apiserver, endpoint }: HostFacts, usesEndpoint = true): string[] => [
  ...flag('apiserver-advertise-address', apiserver?.advertiseAddress),
  ...flag(
    'control-plane-endpoint',
    usesEndpoint && endpoint ? `${endpoint.host.replace(/.*:.*/, '[$&]')}:${endpoint.port}` : undefined,
  ),
]

/** @param name `admin`, `kubelet`, `controller-manager` or `scheduler` */
export const writeKubeconfig = (host: HostFacts, name: string): string =>
  phase(
    ...[host, 'kubeconfig', name],
    ...addressFlags(host, name === 'admin' || name === 'kubelet'),
    ...flag('node-name', name === 'kubelet' ? host.name : undefined),
  )

function writeCertificate(host: HostFacts, base: string): string[] {
  const name = base.replace('/', '-')
  // A renewal keeps the names in the certificate, and makes a new key.
  if (host.files.includes(`pki/${base}.crt`)) return [sudo('kubeadm', 'certs', 'renew', name)]
  const own =
    name === 'apiserver' ? [...addressFlags(host), ...flag('service-cidr', host.apiserver?.serviceCidr)] : []
  return [
    sudo('rm', '-f', `/etc/kubernetes/pki/${base}.crt`),
    ...(host.files.includes(`pki/${base}.key`) ? [moveAside(`/etc/kubernetes/pki/${base}.key`)] : []),
    phase(host, 'certs', name, ...own),
  ]
}

/** Undefined if it is not one of kubeadm's files. */
export function missingFileFix(host: HostFacts, pod: Pod, path: string, name = ''): Fix | undefined {
  const usual = pod.component && usualFiles[pod.component][name]
  if (usual && host.files.includes(usual) && path !== `/etc/kubernetes/${usual}`)
    return {
      advice: `Use kubeadm's /etc/kubernetes/${usual}.`,
      commands: [
        ...edit(pod.file, `/--${name}/${replace(path, `/etc/kubernetes/${usual}`)}`),
        restartKubelet,
      ],
    }
  if (/^\/etc\/kubernetes\/pki\/((etcd\/|front-proxy-)?ca|sa)\.\w+$/.test(path))
    return {
      advice:
        'Copy it from another master or a backup. Do not generate a new one: existing certificates or tokens would stop working.',
      commands: [],
    }
  const [, base, kubeconfig] =
    /^\/etc\/kubernetes\/(?:pki\/(apiserver(?:-\w+-client)?|front-proxy-client|etcd\/(?:server|peer))\.(?:crt|key)|(controller-manager|scheduler)\.conf)$/.exec(
      path,
    ) ?? []
  if (!base && !kubeconfig) return undefined
  // kubelet creates an empty file for a volume, and kubeadm does not replace one.
  const commands = base
    ? writeCertificate(host, base)
    : [sudo('rm', '-f', path), writeKubeconfig(host, kubeconfig ?? '')]
  return {
    advice: "Let kubeadm issue it again with the cluster's CA.",
    commands: [...commands, restartKubelet],
  }
}
