import { type Fact, matchIn, probe, search } from '../../../base/exec/facts.ts'
import { masterManifests } from '../../../core/plan/host-node.ts'
import { inKubernetes, kubeconfigs, kubeletPaths, kubernetesFolder } from '../../../kube/kubeadm/paths.ts'
import { bridgeFilter } from '../../../kube/network/cni.ts'
import { certificateFiles } from './certificates.ts'
import { kubeVipImage, standbyFolder } from './kube-vip.ts'
import * as paths from './paths.ts'
import { fileContents } from './read-files.ts'

/** The probes from which a host's facts are derived. Private keys and passwords never leave the host. */

export const ownManifests = masterManifests.map((name) => `${paths.manifestsFolder}/${name}.yaml`)

export const texts = fileContents([
  ...masterManifests.flatMap((name) => [...paths.manifestPlaces(name), paths.spareManifest(name)]),
  ...[paths.copiedList, paths.guardFile, paths.settingsFile, paths.installedFile, paths.statusFile],
  ...[paths.balancerConfig, paths.gatewayConfig, paths.fingerprintFile, paths.memberFile],
  ...['/etc/hosts', bridgeFilter],
])

/** The certificates and servers in each file, by its path in /etc/kubernetes. */
export const credentials = probe(
  `for path; do shift; [ ! -f "$path" ] || set -- "$@" "$path"; done
sed -sn '1F;/BEGIN CERT/,/END CERT/p;/client-certificate-data:/p;/ server:/p' /dev/null "$@"`,
  (output): ReadonlyMap<string, string> =>
    new Map(
      output.split(/^(?=\/etc\/kubernetes\/.*\.|\/var\/lib\/kubelet\/.*\.)/m).map((part) => {
        const [path = '', ...lines] = part.trimEnd().split('\n')
        return [path.replace(`${kubernetesFolder}/`, ''), lines.join('\n')]
      }),
    ),
  { args: [...new Set([...certificateFiles, ...kubeconfigs].map(inKubernetes)), kubeletPaths.client] },
)

export const files = search(`find -L ${kubernetesFolder}/ -type f -printf '%P\\n'`)
export const backups = search(
  `find -H ${paths.backupsFolder} -name lost+found -prune -o -name '*.json' -printf '%Ts\\n'`,
  {
    waitsFor: 'backups',
  },
)
export const guardedOrBooted = search(`stat -c %Y ${paths.guardFile}; sed -n 's/^btime //p' /proc/stat`)
/** Only the mount points, because the options may hold passwords. */
export const mountTables = probe(
  `[ ! -e /etc/fstab ] || set -- /etc/fstab
awk '$1 !~ /^#/ && (NR > FNR || !/\\/kubelet\\/| \\/run\\//) { print FILENAME, $2 }' /proc/mounts "$@"`,
  (output) => {
    const linesOf = (file: string): string => output.match(new RegExp(`^${file} .*`, 'gm'))?.join('\n') ?? ''
    return { fstab: linesOf('/etc/fstab'), mounts: linesOf('/proc/mounts') }
  },
)
/** Leaves out the control plane's manifests, which `texts` has. */
export const kubeVip = search(
  `find -L "$@" -maxdepth 1 -type f ! -name '.*' ${ownManifests.map((path) => `! -path ${path}`).join(' ')} -exec grep -q '${kubeVipImage.source}' {} ';' -printf '%p ' -exec base64 -w0 {} ';' -printf '\\n'`,
  { args: ['manifests', standbyFolder].map(inKubernetes) },
)
export const keepalived = search(
  `grep -RIhoE --include='*.conf' '^\\s*(vrrp_instance|virtual_server|track_(script|process|file))' /etc/keepalived`,
)
export const backends = search(
  `grep -RIHE --include='*.cfg' --include='*.conf' '^\\s*server\\s' /etc/haproxy /etc/nginx`,
)
export const kubeletProxy = search(
  `pid=$(systemctl show --property=MainPID --value kubelet) || exit 3
tr '\\0' '\\n' </proc/$pid/environ | sed -n '/^no_proxy=/Ip;s/^\\(https_proxy=\\)..*/\\1set/Ip'`,
  { waitsFor: 'programs' },
)
export const addresses = search('ip -o address', { waitsFor: 'network', maxStatus: 0 })
export const routes = search('ip -o -4 route', { waitsFor: 'network', maxStatus: 0 })

export const exists = (path: string): Fact<boolean> => probe(`[ ! -e ${path} ] || echo yes`, Boolean)

export const unitProperty = (unit: string, name: string): Fact<string> =>
  probe(`systemctl show --property=${name} --value ${unit}`, (output) => matchIn(output, /^(\S+)$/m), {
    waitsFor: 'systemd',
  })

/** Those of the units that are active. */
export const activeAmong = (units: readonly string[]): Fact<string[]> =>
  probe(
    `systemctl show --property=ActiveState --value ${units.join(' ')}`,
    (output) => {
      const states = output.match(/^\S+$/gm) ?? []
      if (states.length !== units.length) throw new Error(`unexpected output: ${output || 'none'}`)
      return units.filter((_, at) => states[at] === 'active')
    },
    { waitsFor: 'systemd' },
  )

/** Undefined if the program is not installed. */
export const versionOf = (program: string, args: string): Fact<string | undefined> =>
  probe(
    `! command -v ${program} >/dev/null || ${program} ${args}`,
    (output) => (output ? matchIn(output, /v(\d+\.\d+\.\d+)/) : undefined),
    { waitsFor: 'programs' },
  )
