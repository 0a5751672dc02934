import { X509Certificate } from 'node:crypto'
import { stoppedFolder } from '../../common/constants.ts'
import type { Host } from '../../hosts/host.ts'

/** What a host says about itself. Nothing secret is read. */
export interface HostFacts {
  /** Names of its static pods, also of those that an operator stopped. */
  manifests: string[]
  /** Components that an operator stopped. */
  stopped: string[]
  /** Versions of its control plane. */
  versions: string[]
  /** Text of its manifest. */
  apiserverManifest?: string
  /** Which files in /etc/kubernetes exist, for example `pki/ca.key`. */
  files: string[]
  hasKubeadm: boolean
  /** Servers in the kubeconfigs of kubelet and administrators. */
  kubeletServer?: string
  adminServer?: string
  hostname: string
  hostsFile: string
  /** IPv4 addresses of its network devices. */
  addresses: string[]
  /** Names and addresses in the apiserver's certificate. */
  certificateNames: string[]
  /** Who issued the apiserver's certificate, if the cluster's CA did not. */
  foreignIssuer?: string
  /** The configuration of Holdfast's balancer, if it runs. */
  balancer?: string
  /** The configuration of keepalived or nginx, if it runs for other nodes. */
  gateway?: string
  /** Does not start etcd without data, and takes backups. */
  isGuarded: boolean
  /** Since the last backup, or since it could take one. */
  backupAgeMs?: number
  /** Certificates below /etc/kubernetes/pki that expire within 30 days. */
  expiring: string[]
}

/** Each fact is one line: its name and its value in base64. */
const script = `
k=/etc/kubernetes
text() { [ -z "$2" ] || printf '%s %s\\n' "$1" "$(printf %s "$2" | base64 -w0)"; }
file() { [ ! -f "$2" ] || printf '%s %s\\n' "$1" "$(base64 -w0 <"$2")"; }
server() { sed -n 's/^ *server: *//p' "$1" 2>/dev/null | head -n 1; }
text clock "$(date +%s%3N)"
text manifests "$(ls $k/manifests 2>/dev/null)"
text files "$(cd $k 2>/dev/null && find . -type f | sed 's,^\\./,,')"
text images "$(sed -n 's/^ *image: //p' $k/manifests/kube-*.yaml 2>/dev/null)"
text stopped "$(ls ${stoppedFolder} 2>/dev/null)"
text kubeadm "$(command -v kubeadm)"
text kubeletServer "$(server $k/kubelet.conf)"
text adminServer "$(server $k/admin.conf)"
[ ! -f "$1" ] || [ ! -f "$4" ] || {
  text guard yes
  since=$(stat -c %Y "$4" /var/lib/holdfast/etcd-backups/*.json 2>/dev/null; sed -n 's/^btime //p' /proc/stat)
  text backupAge "$(($(date +%s) - $(echo "$since" | sort -n | tail -n 1)))"
}
text hostname "$(uname -n)"
file hostsFile /etc/hosts
text addresses "$(ip -o -4 address | awk '{ sub("/.*", "", $4); print $4 }')"
for crt in $k/pki/*.crt $k/pki/etcd/*.crt; do file "crt:${'$'}{crt#$k/pki/}" "$crt"; done
file apiserver $k/manifests/kube-apiserver.yaml
systemctl is-active --quiet "$3" && file balancer "$2"
systemctl is-active --quiet "$6" && file gateway "$5"
true
`

/** In /etc/kubernetes until a new cluster exists. Without it, data of etcd belongs to another cluster. */
export const foundingMark = 'holdfast-founding'
/** In /etc/kubernetes: manifests of components that an operator stopped. */
export const stoppedManifests = 'holdfast-stopped'
export const guardFile = '/etc/systemd/system/kubelet.service.d/20-holdfast-etcd.conf'
export const backupTimer = '/etc/systemd/system/holdfast-backup.timer'
export const balancerFolder = '/var/lib/holdfast/balancer'
export const balancerUnit = 'holdfast-balancer.service'
export const balancerConfig = `${balancerFolder}/etc/haproxy.cfg`
export const gatewayFolder = '/var/lib/holdfast/gateway'
export const gatewayUnit = 'holdfast-gateway.service'
export const gatewayConfig = `${gatewayFolder}/etc/gateway.conf`

const answerTimeoutMs = 20_000
const soonMs = 30 * 24 * 3600 * 1000

/** @throws HostCommandError, HoldfastError if the host cannot be reached. */
export async function readHostFacts(host: Host): Promise<HostFacts> {
  const words = [guardFile, balancerConfig, balancerUnit, backupTimer, gatewayConfig, gatewayUnit]
  const { stdout } = await host.run(['sh', '-c', script, 'sh', ...words], { timeoutMs: answerTimeoutMs })
  return parseHostFacts(stdout)
}

export function parseHostFacts(output: string): HostFacts {
  const facts = new Map(
    output.split('\n').map((line) => {
      const [name = '', value = ''] = line.split(' ')
      return [name, Buffer.from(value, 'base64').toString('utf8')]
    }),
  )
  const lines = (name: string) => (facts.get(name) ?? '').split('\n').filter(Boolean)
  const optional = <Key extends string>(key: Key, name: string): Partial<Record<Key, string>> => {
    const value = facts.get(name)
    return value ? ({ [key]: value } as Record<Key, string>) : {}
  }
  const files = lines('files')
  const aside = files.filter((file) => file.startsWith(`${stoppedManifests}/`))
  const certificates = [...facts].flatMap(([name, text]) =>
    name.startsWith('crt:') ? [{ file: name.slice(4), certificate: new X509Certificate(text) }] : [],
  )
  const served = certificates.find(({ file }) => file === 'apiserver.crt')
  const ca = certificates.find(({ file }) => file === 'ca.crt')
  const isForeign = served && ca && !served.certificate.verify(ca.certificate.publicKey)
  const soon = Number(facts.get('clock')) + soonMs
  return {
    manifests: [...lines('manifests'), ...aside].flatMap((name) => /([^/]+)\.yaml$/.exec(name)?.[1] ?? []),
    stopped: lines('stopped'),
    versions: lines('images').flatMap((image) => /:v(\d+\.\d+\.\d+)$/.exec(image)?.[1] ?? []),
    files,
    hasKubeadm: facts.has('kubeadm'),
    hostname: facts.get('hostname') ?? '',
    hostsFile: facts.get('hostsFile') ?? '',
    addresses: lines('addresses'),
    certificateNames: served ? namesIn(served.certificate) : [],
    ...(isForeign ? { foreignIssuer: served.certificate.issuer.replaceAll('\n', ', ') } : {}),
    isGuarded: facts.has('guard'),
    ...(facts.has('backupAge') ? { backupAgeMs: Number(facts.get('backupAge')) * 1000 } : {}),
    expiring: certificates.flatMap(({ file, certificate }) =>
      Date.parse(certificate.validTo) < soon ? [file] : [],
    ),
    ...optional('kubeletServer', 'kubeletServer'),
    ...optional('adminServer', 'adminServer'),
    ...optional('apiserverManifest', 'apiserver'),
    ...optional('balancer', 'balancer'),
    ...optional('gateway', 'gateway'),
  }
}

/** `DNS:kubernetes, IP Address:10.96.0.1` → the names alone. */
const namesIn = ({ subjectAltName = '' }: X509Certificate): string[] =>
  subjectAltName.split(', ').map((entry) => entry.replace(/^(DNS|IP Address):/, ''))

/** The address that a hosts file gives for a name. The first entry counts, as in the C library. */
export const addressIn = (hostsFile: string, name: string): string | undefined =>
  entriesFor(hostsFile, name)[0]?.address

/** The lines of a hosts file that have this name. */
export const entriesFor = (hostsFile: string, name: string): { address: string; names: string[] }[] =>
  hostsFile.split('\n').flatMap((line) => {
    const [address, ...names] = line.replace(/#.*/, '').trim().split(/\s+/)
    return address && names.includes(name) ? [{ address, names }] : []
  })
