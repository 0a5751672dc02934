import { decisiveLine, fatalError, lastError, withoutLogPrefix } from '../../agent/settings/log-tail.ts'
import { stoppedFolder } from '../../base/constants.ts'

/*
 * Reads errors on a machine itself. The API knows nothing about a crashing kubelet, and a master's kubelet cannot report
 * its pods while the apiserver or etcd is down. This needs only a shell, because adopted hosts have no agent.
 */

export interface ComponentError {
  component: string
  node: string | undefined
  state: string
  error: string
}

export const logsErrors = 'logs errors'
const recentSeconds = 60
/** An apiserver without etcd exits after 20 s. */
const startupSeconds = 30
/** kubelet's longest backoff, and one more run. */
const backoffSeconds = 360

/** Prints the time, and then sections of `==> NAME STATE` and log lines. A static pod's state is its log's name. */
export const errorsScript = (root = ''): string => `
date +%s
for unit in containerd crio kubelet; do
  [ ! -e ${root}${stoppedFolder}/$unit ] || continue
  state=$(systemctl is-active $unit)
  case $state in active) since=--since=-${recentSeconds}s ;; activating|failed) since=--boot ;; *) continue ;; esac
  printf '\\n==> %s %s\\n' $unit $state
  journalctl --no-pager --quiet --output=cat --lines=200 $since _SYSTEMD_UNIT=$unit.service | tail -c 65536
done
for manifest in ${root}/etc/kubernetes/manifests/*.yaml; do
  pod=$(basename "$manifest" .yaml)
  for log in $(ls -t ${root}/var/log/pods/kube-system_"$pod"-*/*/*.log | grep -E '_[0-9a-f]+/[^/]+/[^/]+$' | head -n 2); do
    printf '\\n==> %s %s\\n' "$pod" "\${log##*/}"
    tail -c 65536 "$log"
  done
done 2>/dev/null
:`

interface Section {
  name: string
  state: string
  lines: string[]
}

/** @param previous the run before a static pod's current one */
function judge(
  nowMs: number,
  { state, lines }: Section,
  previous?: Section,
): { crash: string; error: string } {
  if (!state.endsWith('.log'))
    return { crash: state === 'active' ? '' : decisiveLine(lines), error: lastError(lines) }
  const since = (seconds: number, all: readonly string[] = []): string[] =>
    all.filter((line) => nowMs - Date.parse(line.split(' ')[0] ?? '') < seconds * 1000).map(withoutLogPrefix)
  const isUnproven = Number.parseInt(state, 10) >= 2 && since(startupSeconds, lines).length === lines.length
  const runs = [...(isUnproven ? (previous?.lines ?? []) : []), ...lines]
  return { crash: fatalError(since(backoffSeconds, runs)), error: lastError(since(recentSeconds, lines)) }
}

/** Each of these logs errors while an earlier one is down. */
const dependencyOrder = ['etcd', 'etcd-main', 'kube-apiserver', 'kubelet']

/** The crashing components in the script's output, or else the most likely cause among recent errors. Pure. */
export function errorsIn(node: string, output: string): ComponentError[] {
  const [now, ...texts] = output.split('\n==> ')
  const sections = texts.map((text): Section => {
    const [heading = '', ...lines] = text.split('\n').filter(Boolean)
    const [name = '', state = ''] = heading.split(' ')
    return { name, state, lines }
  })
  const found = [...Map.groupBy(sections, ({ name }) => name)].flatMap(([component, [current, previous]]) =>
    current ? { component, ...judge(Number(now) * 1000, current, previous) } : [],
  )
  const crashes = found.flatMap(({ component, crash }) =>
    crash ? { component, node, state: 'is crashing', error: crash } : [],
  )
  if (crashes.length > 0) return crashes
  const [first] = dependencyOrder.flatMap((name) =>
    found.filter(({ component, error }) => component === name && error),
  )
  return first ? [{ component: first.component, node, state: logsErrors, error: first.error }] : []
}
