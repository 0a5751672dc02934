import { error, messageOf, type Problem, warning } from '../../../base/errors.ts'
import { type Host, HostCommandError } from '../../../base/exec/host.ts'
import { configFile, formatFor } from '../../../kube/kubeadm/formats.ts'
import { withoutProxy } from '../host/login-proxy.ts'

/** kubeadm 1.34 only prints this and continues. */
const noRuntime = "Couldn't create the interface used for talking to the container runtime:"

/** The config sets dryRun if it can, because not every phase has the flag. A dry run writes only to the temporary directory. */
const script = `
folder=$(mktemp -d) || exit
trap 'rm -rf "$folder"' EXIT
cat >"$folder/configuration"
KUBEADM_INIT_DRYRUN_DIR=$folder KUBEADM_UPGRADE_DRYRUN_DIR=$folder kubeadm "$@" --config="$folder/configuration" >"$folder/said"
code=$?
grep -F "${noRuntime}" "$folder/said" >&2
exit $code`

const timeoutMs = 3 * 60_000

/** kubeadm would stop at these, although the cluster works with them. They are shown as warnings. */
const tolerated = ['SystemVerification', 'CoreDNSUnsupportedPlugins', 'CoreDNSMigration']

/** `hostProblems` covers these checks, for the role that the host gets. */
const examined =
  /^(NumCPU|Mem|Swap|Port-\d+|DirAvailable.*|FileContent.*|Service-Kubelet|FileExisting-mount)$/

/** The kernel's configuration is often unavailable. Whether cgroup v1 works depends on kubelet's settings. */
const unremarkable = /kernel config|cgroups? v1|missing optional/i

/** Parses kubeadm's stderr into problems for a host. Pure. */
export function preflightProblems(name: string, output: string, hasFailed: boolean): Problem[] {
  const log = output.replace(new RegExp(`.*${noRuntime}`), '[ERROR CRI]:')
  const found = [
    ...log.matchAll(/^\s*\[(ERROR|WARNING) ([^\]]+)\]: (.*(?:\n(?![\t[]|error|[IWE]\d{4} |To see).+)*)/gm),
  ]
  const problems = found.flatMap(([, level, check = '', lines = '']) => {
    const text = lines.replaceAll(/\s+/g, ' ').trim()
    const isTolerated = tolerated.includes(check)
    const isRepeated = check === 'ContainerRuntimeVersion' && log.includes('[ERROR CRI]')
    if (isRepeated || examined.test(check) || (isTolerated ? unremarkable.test(text) : level !== 'ERROR'))
      return []
    const report = isTolerated && !text.includes('missing required cgroups') ? warning : error
    return report(name, `kubeadm preflight check ${check} failed on ${name}: ${text}`, remedyFor(check))
  })
  if (!hasFailed || found.some(([, level]) => level === 'ERROR')) return problems
  const reason = log
    .split('\n')
    .filter((line) => line.trim() && !/^(\s*\[WARNING|[IW]\d{4} |To see the stack)/.test(line))
  return [
    ...problems,
    error(name, `kubeadm would fail on ${name}: ${reason.join(' ').slice(-800)}`, remedyFor('')),
  ]
}

function remedyFor(check: string): string {
  if (check === 'CRI')
    return 'Start and enable the container runtime. In /etc/containerd/config.toml, `disabled_plugins` must not include "cri"; restart containerd after changing it.'
  if (check.startsWith('CoreDNS')) return 'Check that the new CoreDNS version supports your Corefile.'
  return 'Fix the cause, then rerun the command.'
}

/** Runs a `preflight` phase with the host's own kubeadm. Changes nothing. */
async function askKubeadm(
  host: Host,
  args: readonly string[],
  version: string,
  documents: readonly object[],
): Promise<Problem[]> {
  const input = configFile(documents.map((document) => ({ apiVersion: formatFor(version), ...document })))
  const command = [
    'sh',
    '-c',
    script,
    'sh',
    ...args,
    'phase',
    'preflight',
    ...(input.includes('"dryRun"') ? [] : ['--dry-run']),
    `--ignore-preflight-errors=${tolerated}`,
  ] as const
  try {
    return preflightProblems(
      host.name,
      (await host.run(command, { input, env: withoutProxy, timeoutMs })).stderr,
      false,
    )
  } catch (failure) {
    const hasEnded = failure instanceof HostCommandError && failure.exitStatus !== undefined
    return preflightProblems(host.name, hasEnded ? failure.stderr : messageOf(failure), true)
  }
}

/** What would stop `kubeadm init` or `kubeadm join` on a host that is not a node yet. */
export const initPreflight = (host: Host, address: string, version: string): Promise<Problem[]> =>
  askKubeadm(host, ['init'], version, [
    {
      kind: 'InitConfiguration',
      dryRun: true,
      localAPIEndpoint: { advertiseAddress: address },
      nodeRegistration: { name: host.name },
    },
    { kind: 'ClusterConfiguration', kubernetesVersion: `v${version}` },
  ])

/** What would stop `kubeadm upgrade`. The host must have the new kubeadm, with `hasUpgradePhases`. */
export const upgradePreflight = (host: Host, verb: 'apply' | 'node', version: string): Promise<Problem[]> =>
  askKubeadm(host, ['upgrade', verb], version, [
    {
      kind: 'UpgradeConfiguration',
      apply: { kubernetesVersion: `v${version}`, dryRun: true },
      node: { dryRun: true },
    },
  ])
