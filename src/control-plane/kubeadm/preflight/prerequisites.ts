import { error, type Problem, warning } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { noProxyIn, usesProxy } from '../../../kube/network/no-proxy.ts'
import { installedFile, programsFolder } from '../host/paths.ts'
import { parsePrinted, printing } from '../host/read-files.ts'
import { relabeling } from '../host/unpack.ts'

/** What Holdfast's scripts run, besides coreutils. */
const tools = 'systemctl systemd-run awk sed grep find gzip ip ss bash mount'

/**
 * Mount options, SELinux and fapolicyd can each forbid a binary, so this tries a copy of the shell. A host that has the
 * agent is not refused for a full disk, because the plan may be about to replace it.
 */
const script = `${printing}
${relabeling}
[ "$(cat /sys/fs/selinux/enforce 2>/dev/null)" = 1 ] && selinux=restorecon || selinux=
text missing "$(for tool in "$@" $selinux; do command -v $tool >/dev/null || echo $tool; done)"
text proxy "$(tr -d "\\"'" </etc/environment | sed -n 's/^ *export *//;/^no_proxy=/Ip;s/^\\(https_proxy=\\)..*/\\1set/Ip')"
(ulimit -c 0; nft --terse list sets; exit $?) >/dev/null 2>&1 || [ $? -le 128 ] || text crash nft
parent=${programsFolder}
until [ -d "$parent" ]; do parent=$(dirname "$parent"); done
folder=$parent/.holdfast-$$
trap 'rm -rf "$folder"' EXIT
try() { key=$1; shift; said=$("$@" 2>&1 </dev/null) || { text $key "\${said:-it failed}"; exit 0; }; }
[ -e ${installedFile} ] && key=ignored || key=write
try $key install -D /bin/sh "$folder/sbin/sh"
relabel -R "$folder"
try run "$folder/sbin/sh" -c :
[ -z "$selinux" ] || [ "$parent" = / ] || try unit systemd-run --quiet --collect --wait "$folder/sbin/sh" -c :`

interface Needs {
  needsNft: boolean
  /**
   * It is about to load a master's rules. Before 1.1.2, nft crashes on the sets of a later one, which a pod may have
   * (kubernetes/kubernetes#136786).
   */
  getsMasterRules?: boolean
  /** The name that the host's admin.conf is about to get. */
  endpoint?: string | undefined
}

/** What would stop any step on this host. Leaves nothing behind. */
export async function prerequisiteProblems(
  host: Host,
  { needsNft, getsMasterRules, endpoint }: Needs,
): Promise<Problem[]> {
  const wanted = [...tools.split(' '), ...(needsNft ? ['nft'] : [])]
  const printed = parsePrinted((await host.run(['sh', '-c', script, 'sh', ...wanted])).stdout)
  const { name } = host
  const refusal = (key: string, what: string, remedy: string): Problem[] =>
    printed.has(key)
      ? [error(name, `${name} ${what} ${printed.get(key)?.replaceAll('\n', ', ')}`, remedy)]
      : []
  const variables = (printed.get('proxy') ?? '').split('\n').map((line) => line.split('='))
  const noProxy = noProxyIn(variables.map(([name = '', value]) => ({ name, value })))
  return [
    ...refusal('missing', 'is missing', 'Install them, then try again.'),
    ...(getsMasterRules && printed.has('crash')
      ? [
          error(
            name,
            `${name} has an nft that crashes on the rules of a newer one, such as kube-proxy's or a pod network's`,
            'Upgrade its nftables package until `nft list sets` works. A master needs it for its load balancer.',
          ),
        ]
      : []),
    ...refusal(
      'write',
      `cannot write to ${programsFolder}:`,
      'Free up space, or mount a writable file system there.',
    ),
    ...refusal(
      'run',
      `cannot run binaries in ${programsFolder}:`,
      'Mount that directory without `noexec`. If the host runs fapolicyd, add a rule that allows the directory.',
    ),
    ...refusal(
      'unit',
      `enforces SELinux, and systemd cannot run binaries in ${programsFolder}:`,
      'Find the denial with `ausearch -m avc -ts recent`, and allow it.',
    ),
    ...(endpoint && usesProxy(noProxy, endpoint)
      ? [
          warning(
            name,
            `your own kubectl and kubeadm on ${name} would use the proxy in /etc/environment to reach ${endpoint}`,
            `Add ${endpoint} to NO_PROXY and no_proxy in that file. Holdfast's commands work either way.`,
          ),
        ]
      : []),
  ]
}
