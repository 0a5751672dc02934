import { stoppedFolder } from '../../../base/constants.ts'
import { derive, type Fact, probe, readFacts, search, type Values } from '../../../base/exec/facts.ts'
import type { Host } from '../../../base/exec/host.ts'
import { clockMs } from '../../../base/exec/system-facts.ts'
import { parseJson } from '../../../base/format.ts'
import { isObject } from '../../../base/shape.ts'
import { masterManifests } from '../../../core/plan/host-node.ts'
import { inKubernetes, kubeconfigs, kubeletPaths, kubernetesFolder } from '../../../kube/kubeadm/paths.ts'
import { dataFolderIn, imageIn, type Manifests, serverIn } from '../../../kube/kubeadm/static-pod.ts'
import { bridgeFilter } from '../../../kube/network/cni.ts'
import { noProxyIn } from '../../../kube/network/no-proxy.ts'
import { fingerprintFormat } from './applied-settings.ts'
import { authorityIdOf, certificateIn, masterCertificates, namesIn } from './certificates.ts'
import { memberMemoryFormat, whyUnmounted } from './data-disk.ts'
import { kubeVipImage } from './kube-vip.ts'
import * as paths from './paths.ts'
import { editsFile, inheritedEditsFile, manifestsIn } from './paths.ts'
import * as probes from './probes.ts'
import { addresses, credentials, exists, files, routes, texts, versionOf } from './probes.ts'
import { parsePrinted } from './read-files.ts'
import { settingsFormat } from './settings.ts'

const soonMs = 30 * 24 * 3600 * 1000

const pods = derive([texts], manifestsIn)
const certificates = derive([credentials], (found) => masterCertificates((file) => found.get(file)))
const served = derive([certificates], (all) => all.find(({ name }) => name === 'apiserver'))
const isGuarded = derive(
  [texts, pods],
  (found, own) => found.get(paths.guardFile)?.includes(`[ -d ${dataFolderIn(own)}/member ]`) ?? false,
)

const activeUnits = probes.activeAmong([paths.balancerUnit, paths.gatewayUnit, paths.agentUnit])
const whileActive = (unit: string, file: string): Fact<string | undefined> =>
  derive([activeUnits, texts], (active, found) =>
    active.includes(unit) ? (found.get(file) ?? '') : undefined,
  )

const expiringWithin = (ms: number): Fact<string[]> =>
  derive([certificates, clockMs], (all, nowMs) =>
    all
      .filter((one) => one.expiresMs < nowMs + ms || Date.parse(one.certificate.validFrom) > nowMs + 1000)
      .map(({ file }) => file.replace('pki/', '')),
  )

/** The time since the latest of these, if the host takes backups. A read-only agent adds no guard. */
const backupAge = (seconds: Fact<string[]>): Fact<number | undefined> =>
  derive([texts, pods, isGuarded, clockMs, seconds], (found, own, hasGuard, nowMs, times) =>
    hasGuard || (found.has(paths.settingsFile) && own['kube-apiserver'] !== undefined)
      ? nowMs - 1000 * Math.max(...times.map(Number))
      : undefined,
  )

/** The facts about a host. Reading them changes nothing and needs no agent. Their order is part of a worker's checksum. */
export const hostFacts = {
  /** Its kubelet's node name. */
  nodeName: derive([files, credentials], (names, found) => {
    const kubelet = certificateIn(found.get('kubelet.conf')) ?? certificateIn(found.get(kubeletPaths.client))
    return names.includes('kubelet.conf')
      ? /^CN=system:node:(.+)$/m.exec(kubelet?.subject ?? '')?.[1]
      : undefined
  }),
  /** Names of its static pods, including those that an operator stopped. */
  manifests: derive([files], (names) => matching(names, /^(?:manifests|holdfast-stopped)\/([^/]+)\.ya?ml$/)),
  /** Its control plane manifests, wherever they are. */
  pods,
  /** The manifests that it would run as a master, if it is a spare. */
  sparePods: derive([texts], (found): Manifests | undefined =>
    masterManifests.every((name) => found.has(paths.spareManifest(name)))
      ? Object.fromEntries(masterManifests.map((name) => [name, found.get(paths.spareManifest(name))]))
      : undefined,
  ),
  /** Components that an operator stopped. */
  stopped: search(`ls ${stoppedFolder}`),
  /** Versions of its control plane components. */
  versions: derive([pods], (own) =>
    masterManifests.flatMap((name) =>
      name === 'etcd' ? [] : matching([imageIn(own, name)], /:v(\d+\.\d+\.\d+)$/),
    ),
  ),
  /** Which files in /etc/kubernetes exist, for example `pki/ca.key`. */
  files,
  /** Files that Holdfast copied from another master. */
  copied: derive([texts], (found) => found.get(paths.copiedList)?.split('\n').filter(Boolean) ?? []),
  hasKubeadm: probe('command -v kubeadm || :', Boolean),
  /** The version of the installed kubelet. The running one may be older. */
  kubeletVersion: versionOf('kubelet', '--version'),
  /** Bridged traffic between its pods goes through the Service and NetworkPolicy rules. */
  filtersBridges: derive([texts], (found) => found.get(bridgeFilter)?.trim() === '1'),
  /** The server in each of `kubeconfigs`. */
  servers: derive(
    [credentials],
    (found): Record<string, string> =>
      Object.fromEntries(
        kubeconfigs.map((file) => [file, serverIn(found.get(file))]).filter(([, server]) => server),
      ),
  ),
  /**
   * What the server in admin.conf, or else in kubelet.conf, resolves to. Empty once Holdfast manages that name. By default,
   * the resolver would wait 5 s for each dead DNS server.
   */
  serverAddresses: probe(
    `set -f -- $([ -e ${paths.endpointFile} ] || sed -n 's|.* server: "*https://\\([^:"]*\\).*|\\1|p' "$@" 2>/dev/null)
[ $# = 0 ] || RES_OPTIONS='timeout:1 attempts:2' getent ahostsv4 "$1" || [ $? = 2 ]`,
    (output): string[] => [...new Set(output.match(/^[\d.]+(?=\s)/gm))],
    { args: ['admin.conf', 'kubelet.conf'].map(inKubernetes), waitsFor: 'dns' },
  ),
  /** Its kube-vip manifests, running or not, by their path in /etc/kubernetes. */
  kubeVip: derive([probes.kubeVip, texts], (lines, found): Record<string, string> => {
    const own = [...found].filter(
      ([path, text]) => probes.ownManifests.includes(path) && kubeVipImage.test(text),
    )
    const all = [...own, ...lines.flatMap((line) => [...parsePrinted(line)])]
    return Object.fromEntries(
      all.map(([path, text]) => [path.slice(kubernetesFolder.length + 1), text]).sort(),
    )
  }),
  /** The running daemons that can move a VIP: `keepalived` or `kube-vip`. */
  vipDaemons: derive([search(`grep -hxE 'keepalived|kube-vip' /proc/[0-9]*/comm`)], (all) => [
    ...new Set(all),
  ]),
  /** Its keepalived holds a VIP regardless of the health of local services. */
  hasUncheckedVip: derive(
    [probes.keepalived],
    (lines) => lines.length > 0 && lines.every((line) => line.endsWith('vrrp_instance')),
  ),
  /** The `server` lines of an administrator's HAProxy or nginx. */
  backends: derive([probes.backends], (lines) =>
    lines.map((one) => ({ file: one.replace(/:.*/, ''), line: one.replace(/^.*?:/, '').trim() })),
  ),
  hostname: probe('uname -n', (output) => output.trim()),
  hostsFile: derive([texts], (found) => found.get('/etc/hosts') ?? ''),
  /** Its interface addresses, in CIDR notation. */
  networks: derive([addresses], (lines) => matching(lines, /^\d+: \S+ +inet6? (\S+)/)),
  /** Its IPv4 addresses in CIDR notation, each with its interface. */
  interfaces: derive([addresses], interfacesIn),
  /** Its IPv4 routes, each with its source address. */
  routes: derive([routes, addresses], routesIn),
  /** Listening TCP ports. */
  ports: probe('ss -Hltn', (output) => portsIn(output.split('\n')), { waitsFor: 'network' }),
  /** The CNI configuration files in /etc/cni/net.d. */
  cniFiles: search('ls /etc/cni/net.d'),
  /** kubelet's NO_PROXY; undefined if it uses no proxy. */
  noProxy: derive([probes.kubeletProxy], (lines) =>
    noProxyIn(lines.map((line) => line.split('=')).map(([name = '', value]) => ({ name, value }))),
  ),
  /** Identifies the cluster's CA. */
  authority: derive([credentials], (found) => authorityIdOf(found.get('pki/ca.crt'))),
  /** The SANs in the apiserver certificate. */
  certificateNames: derive([served], (own) => (own ? namesIn(own.certificate) : [])),
  /** The SANs in etcd's certificates. Undefined on a worker. */
  etcdNames: derive([credentials], (found) => {
    const [server, peer] = ['server', 'peer'].map((name) => certificateIn(found.get(`pki/etcd/${name}.crt`)))
    return server && peer && { server: namesIn(server), peer: namesIn(peer) }
  }),
  /** Who issued the apiserver's certificate, if the cluster's CA did not. */
  foreignIssuer: derive([served], (own) =>
    own?.isOwn === false ? own.certificate.issuer.replaceAll('\n', ', ') : undefined,
  ),
  /** Certificates that expire within 30 days, and those that have expired. Both include any that are not valid yet. */
  expiring: expiringWithin(soonMs),
  expired: expiringWithin(0),
  /** The configuration of Holdfast's load balancer, if it is running. */
  balancer: whileActive(paths.balancerUnit, paths.balancerConfig),
  /** The configuration of keepalived or nginx, if it runs for other nodes. */
  gateway: whileActive(paths.gatewayUnit, paths.gatewayConfig),
  /** Why its etcd data cannot be seen. */
  unmounted: derive([probes.mountTables, pods, texts], (tables, own, found) => {
    const memory = memberMemoryFormat.tryParse(found.get(paths.memberFile) ?? '', paths.memberFile)
    return whyUnmounted({ dataFolder: dataFolderIn(own), memory, ...tables })
  }),
  /** Does not start etcd without data. */
  isGuarded,
  /** The time since the last backup, or since the host could first take one. */
  backupAgeMs: backupAge(
    derive([probes.backups, probes.guardedOrBooted], (some, others) => [...some, ...others]),
  ),
  /** Infinite if it has no backup. */
  newestBackupAgeMs: backupAge(probes.backups),
  /** Some version of the agent is installed. */
  hasAgentFiles: derive([texts], (found) => found.has(paths.installedFile)),
  settings: derive([texts], (found, { host }) => {
    const text = found.get(paths.settingsFile)
    return text === undefined ? undefined : settingsFormat.tryParse(text, `${paths.settingsFile} on ${host}`)
  }),
  /** The fingerprint of the applied settings. */
  fingerprint: derive([texts], (found, { host }) => {
    const text = found.get(paths.fingerprintFile)
    return text ? fingerprintFormat.parse(text, `${paths.fingerprintFile} on ${host}`).fingerprint : undefined
  }),
  /** The checksum of its fencing settings, if it has any. */
  powerSha256: derive([search(`sha256sum ${paths.powerFile}`)], ([line]) => line?.split(' ')[0]),
  /** A settings change is in progress, or was interrupted. */
  isConfiguring: exists(paths.settingsJournal),
  /** What its agent is waiting for; undefined if no agent is running. */
  waiting: derive([whileActive(paths.agentUnit, paths.statusFile)], (text) =>
    text === undefined ? undefined : waitingIn(text),
  ),
}

export type HostFacts = Values<typeof hostFacts>

/** Reads the named facts, or else all of them. See `readFacts` for those that stay unknown. */
export function readHostFacts<Name extends keyof HostFacts = keyof HostFacts>(
  host: Pick<Host, 'name' | 'run'>,
  names?: readonly Name[],
): Promise<Pick<HostFacts, Name>> {
  const picked = names ? Object.fromEntries(names.map((name) => [name, hostFacts[name]])) : hostFacts
  return readFacts(host, picked as typeof hostFacts)
}

/** The agent's status file. An agent that has just started has none yet. */
export function waitingIn(text = ''): Record<string, string> {
  const found = parseJson(text)
  return Object.fromEntries(
    Object.entries(isObject(found) ? found : {}).map(([part, why]) => [part, String(why)]),
  )
}

const matching = (lines: readonly string[], pattern: RegExp): string[] =>
  lines.flatMap((line) => pattern.exec(line)?.[1] ?? [])

/** @param lines output of `ss -Hltn` */
export const portsIn = (lines: readonly string[]): number[] =>
  matching(lines, /^\S+ +\d+ +\d+ +\S*:(\d+)\s/).map(Number)

function interfacesIn(lines: readonly string[]): { device: string; network: string }[] {
  return lines.flatMap((line) => {
    const [, device, network] = /^\d+: (\S+) +inet (\S+)/.exec(line) ?? []
    return device && network ? { device, network } : []
  })
}

function routesIn(
  lines: readonly string[],
  ofAddresses: readonly string[],
): { range: string; source: string }[] {
  const interfaces = interfacesIn(ofAddresses)
  return lines.flatMap((line) => {
    const [, to, device] = /^(default|[\d./]+) .*?dev (\S+)/.exec(line) ?? []
    const source =
      / src (\S+)/.exec(line)?.[1] ?? interfaces.find((one) => one.device === device)?.network.split('/')[0]
    if (!to || !source) return []
    return { range: to === 'default' ? '0.0.0.0/0' : to.includes('/') ? to : `${to}/32`, source }
  })
}

/** Without prefix lengths. */
export const addressesOf = ({ networks }: Pick<HostFacts, 'networks'>): string[] =>
  networks.map((network) => network.replace(/\/.*/, ''))

/** Where a master records the edits that the settings made to its manifests. */
export const editsFileOn = (own: Pick<HostFacts, 'files'> | undefined): string | undefined =>
  [inheritedEditsFile, editsFile].find((path) => own?.files.some((file) => inKubernetes(file) === path))
