import { error, type Problem, warning } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { cgroupVersion as cgroups } from '../../../base/exec/system-facts.ts'
import { asksForCgroupDriver } from '../../../spec/kubernetes-version.ts'
import { andList } from '../../../spec/nearest.ts'
import { containerdConfigFile } from '../host/paths.ts'
import { parsePrinted, printing } from '../host/read-files.ts'
import type { KubeletConfig } from '../manifests/kubelet-config.ts'

export type CgroupDriver = 'systemd' | 'cgroupfs'

/** The container runtime and kubelet of a host that is not a node yet. */
export interface Runtime {
  cgroupVersion: 1 | 2
  /** Units that would not start at boot. */
  disabled: string[]
  /** Undefined if it runs another runtime, or none. */
  containerd?: Containerd | undefined
}

interface Containerd {
  driver: CgroupDriver
  /** In containerd 1.x, a config that sets only a runtime's options leaves `runtime_type` empty. */
  lacksType: boolean
  /** Since 2.0, containerd reports its cgroup driver to kubelet. */
  tellsDriver: boolean
  /** The CNI plugin directories, and the plugins in them. */
  pluginFolders: string[]
  plugins: string[]
  sandboxImage: string
  images: string[]
}

/** Registry tables may contain passwords, so only these lines of the configuration leave the host. */
const containerdSettings =
  '^ *(\\[.*\\.runtimes\\.|(bin_dirs?|sandbox|sandbox_image|default_runtime_name|runtime_type|[Ss]ystemdCgroup) = )'

const script = `${printing}
text cgroups "$(${cgroups.command})"
for unit in kubelet containerd crio; do
  text "enabled:$unit" "$(systemctl is-enabled $unit 2>/dev/null)"
  text "active:$unit" "$(systemctl is-active $unit)"
done
dump=$(containerd config dump 2>/dev/null | grep -E '${containerdSettings}' | grep -v image-verifier)
text dump "$dump"
text version "$(containerd --version 2>/dev/null)"
text plugins "$(ls $(echo "$dump" | grep bin_dir | grep -oE "/[^\\"']+") /dev/null 2>/dev/null)"
text images "$(timeout 10 ctr --namespace=k8s.io images list --quiet 2>/dev/null)"`

/** Changes nothing. */
export const readRuntime = async (host: Host): Promise<Runtime> =>
  parseRuntime((await host.run(['sh', '-c', script])).stdout)

/** @param dump the lines of `containerdSettings` */
export function containerdIn(dump: string, version: string): Omit<Containerd, 'plugins' | 'images'> {
  const values = (key: string): string[] =>
    [...dump.matchAll(new RegExp(`^ *(?:${key}) = (.*)`, 'gm'))].flatMap(
      ([, value]) => value?.match(/[^\s"'[\],]+/g) ?? [],
    )
  const [name = 'runc'] = values('default_runtime_name')
  const table = (end: string): string =>
    dump
      .replaceAll(/["']/g, '')
      .split(/^ *\[/m)
      .find((one) => one.includes(`.runtimes.${name}${end}]`)) ?? ''
  return {
    driver: /[Ss]ystemdCgroup = true/.test(table('.options')) ? 'systemd' : 'cgroupfs',
    lacksType: /runtime_type = $/m.test(table('')),
    tellsDriver: !/ v?1\.\d+\.\d+/.test(version),
    pluginFolders: values('bin_dirs?'),
    sandboxImage: values('sandbox|sandbox_image')[0] ?? '',
  }
}

export function parseRuntime(output: string): Runtime {
  const printed = parsePrinted(output)
  const lines = (name: string): string[] => (printed.get(name) ?? '').split('\n').filter(Boolean)
  const isActive = (unit: string): boolean => printed.get(`active:${unit}`) === 'active'
  const containerd: Containerd = {
    ...containerdIn(printed.get('dump') ?? '', printed.get('version') ?? ''),
    plugins: lines('plugins'),
    images: lines('images'),
  }
  return {
    cgroupVersion: cgroups.parse(printed.get('cgroups') ?? ''),
    disabled: ['kubelet', ...['containerd', 'crio'].filter(isActive)].filter((unit) =>
      /^(disabled|masked.*|not-found|enabled-runtime|)$/.test(printed.get(`enabled:${unit}`) ?? ''),
    ),
    containerd:
      isActive('containerd') && !isActive('crio') && containerd.pluginFolders.length > 0
        ? containerd
        : undefined,
  }
}

/** The cgroup driver for a cluster that is bootstrapped on this host. Pure. */
export const driverOf = ({ containerd }: Runtime): CgroupDriver => containerd?.driver ?? 'systemd'

/** The cgroup driver of a running cluster. kubeadm's default is systemd. Pure. */
export const driverIn = (shared: KubeletConfig | undefined): CgroupDriver =>
  shared?.['cgroupDriver'] === 'cgroupfs' ? 'cgroupfs' : 'systemd'

/** The CNI plugins that the built-in pod network and containerd need. */
const neededPlugins = ['bridge', 'host-local', 'portmap', 'loopback']

/**
 * Runtime problems that kubeadm's preflight does not detect. Pure.
 * @param driver the cgroup driver of the cluster's kubelets
 */
export function runtimeProblems(
  name: string,
  { disabled, containerd, cgroupVersion }: Runtime,
  {
    driver,
    hasPodNetwork,
    kubernetesVersion,
  }: { driver: CgroupDriver; hasPodNetwork: boolean; kubernetesVersion: string },
): Problem[] {
  const units = disabled.map((unit) =>
    error(
      name,
      `${unit} on ${name} is not enabled at boot`,
      `Run \`systemctl enable ${unit}\` on the host. If the unit is missing, install its package.`,
    ),
  )
  if (!containerd) return units
  const { pluginFolders, plugins, sandboxImage, images } = containerd
  const setDriver = (wanted: CgroupDriver): string =>
    `Set \`SystemdCgroup = ${wanted === 'systemd'}\` in the runtime options in ${containerdConfigFile}, and restart containerd.`
  const isMismatch =
    !(containerd.tellsDriver && asksForCgroupDriver(kubernetesVersion)) && containerd.driver !== driver
  const missing = hasPodNetwork ? neededPlugins.filter((plugin) => !plugins.includes(plugin)) : []
  const isOffline = images.some((image) => image.includes('/kube-proxy:'))
  return [
    ...units,
    containerd.lacksType &&
      error(
        name,
        `the containerd runtime on ${name} has no type, so no pod would start`,
        `Set \`runtime_type = "io.containerd.runc.v2"\` in its table in ${containerdConfigFile}, and restart containerd.`,
      ),
    isMismatch &&
      error(
        name,
        `containerd on ${name} uses the ${containerd.driver} cgroup driver, but the cluster's kubelets use ${driver}`,
        setDriver(driver),
      ),
    !isMismatch &&
      cgroupVersion === 2 &&
      containerd.driver === 'cgroupfs' &&
      warning(
        name,
        `containerd on ${name} uses the cgroupfs cgroup driver, but Kubernetes recommends systemd`,
        setDriver('systemd'),
      ),
    missing.length > 0 &&
      error(
        name,
        `containerd on ${name} looks for CNI plugins in ${andList(pluginFolders)}, but cannot find ${andList(missing)}`,
        `Install the standard CNI plugins there, or set \`bin_dir\` in ${containerdConfigFile} to their directory. The kubernetes-cni package installs them in /opt/cni/bin.`,
      ),
    isOffline &&
      !images.includes(sandboxImage) &&
      warning(
        name,
        `${name} has Kubernetes images, but not ${sandboxImage}, which containerd needs for every pod`,
        `If the host cannot pull it, import it, or set another sandbox image in ${containerdConfigFile}.`,
      ),
  ].filter((problem) => problem !== false)
}
