import { within } from '../../base/time-limit.ts'
import { until } from '../../base/until.ts'
import { controllers } from '../../core/quorum/components.ts'
import { isReady, type Lease, type Pod } from '../../kube/api/objects.ts'
import { andList, counted } from '../../spec/nearest.ts'
import { type ApiCheck, failed, notChecked, outcome, passed } from './check.ts'
import type { ApiContext } from './context.ts'
import { leaseOf, mirrorPods, podsOf, systemLeases } from './controller-leases.ts'

/* A Lease that is being renewed shows that its holder works, and that the API stores writes. These checks write nothing. */

const pollMs = 300
/** Leaders renew every two seconds by default. */
const leaderPeriodMs = 2_000
/** Source: `IdentityLeaseRenewIntervalPeriod` in Kubernetes' pkg/controlplane. */
const apiserverPeriodMs = 10_000
const slackMs = { clock: 1_000, watch: 3_000 }

const nameOf = ({ metadata }: Lease): string => metadata?.name ?? ''

/**
 * A recent time in a Lease is enough. An old one may come from a wrong clock, so then the Lease has to change.
 * @returns the Leases that are being renewed, as soon as there are `wanted` of them
 */
async function renewed(
  context: ApiContext,
  path: string,
  wanted: number,
  periodMs: (lease?: Lease) => number,
  counts: (lease: Lease) => boolean = () => true,
): Promise<Lease[]> {
  const first = await context.currentObjects<Lease>(path)
  const isActive = (lease: Lease): boolean => {
    const { holderIdentity, renewTime = '' } = lease.spec ?? {}
    const before = first.find((one) => nameOf(one) === nameOf(lease))
    const isRecent = Math.abs(Date.now() - Date.parse(renewTime)) <= periodMs(lease) + slackMs.clock
    return !!holderIdentity && (isRecent || renewTime !== (before?.spec?.renewTime ?? ''))
  }
  const active = new Map<string, Lease>()
  const isEnough = (leases: readonly Lease[]): boolean => {
    for (const lease of leases.filter(counts).filter(isActive)) active.set(nameOf(lease), lease)
    return active.size >= wanted
  }
  if (!isEnough(first))
    await until(async () => isEnough(await context.currentObjects<Lease>(path)), {
      timeoutMs: periodMs(first[0]) + slackMs.watch,
      everyMs: pollMs,
    })
  return [...active.values()]
}

/** A longer Lease is usually renewed less often. The default lasts 15 s. */
const periodOfLeader = (lease?: Lease): number =>
  leaderPeriodMs * Math.min(10, Math.max(1, (lease?.spec?.leaseDurationSeconds ?? 0) / 15))

export const controllersLead: ApiCheck = {
  name: 'controllers',
  title: 'A scheduler and a controller-manager are active',
  async run(context) {
    const pods = await context.objects<Pod>(mirrorPods)
    const found = await Promise.all(
      controllers.map(async (controller) => {
        const lease = leaseOf(pods, controller)
        if (!lease)
          return podsOf(pods, controller).some(isReady)
            ? { unchecked: `${controller} runs without leader election` }
            : { problem: `no ${controller} is ready` }
        const path = `/apis/coordination.k8s.io/v1/namespaces/${lease.namespace}/leases?fieldSelector=metadata.name%3D${lease.name}`
        const active = await renewed(context, path, 1, (one) =>
          Math.max(lease.periodMs ?? 0, periodOfLeader(one)),
        )
        const holder = active[0]?.spec?.holderIdentity?.replace(/_[^_]*$/, '')
        if (holder) return { leader: `${controller} on ${holder}` }
        const effect =
          controller === 'kube-scheduler' ? 'new pods stay Pending' : 'failed pods and nodes go unnoticed'
        return { problem: `no ${controller} renews its Lease, so ${effect}` }
      }),
    )
    const all = (key: 'problem' | 'leader' | 'unchecked'): string[] => found.flatMap((one) => one[key] ?? [])
    return outcome(all('problem'), all('leader').join(', '), { unchecked: all('unchecked') })
  },
}

const identityLeases = `${systemLeases}?labelSelector=apiserver.kubernetes.io%2Fidentity%3Dkube-apiserver`

const hostnameTimeoutMs = 10_000

/** An apiserver names its Lease after its hostname. A master that cannot be asked counts as having its own. */
async function countHostnames(context: ApiContext, masters: readonly string[]): Promise<number> {
  const ask = async (id: string): Promise<string | undefined> => {
    const machine = (await context.inventory()).machines.find((one) => one.id === id)
    return machine && (await (await context.host(machine)).run(['uname', '-n'])).stdout.trim()
  }
  const names = await Promise.all(
    masters.map((id) => within(hostnameTimeoutMs, ask(id)).catch(() => undefined)),
  )
  return new Set(names.map((name, at) => name || at)).size
}

/** `/readyz` only reads. But each apiserver renews a Lease through itself, including its admission chain and etcd. */
export const apiserversWrite: ApiCheck = {
  name: 'writes',
  title: 'Every ready apiserver stores writes',
  async run(context) {
    const [ready, leases] = await Promise.all([
      context.readyApiservers(),
      context.currentObjects<Lease>(identityLeases),
    ])
    if (ready.length === 0) return notChecked('no apiserver is ready')
    if (leases.length === 0) return notChecked('apiservers have no Leases, as before Kubernetes 1.27')
    const hostOf = ({ metadata }: Lease): string => metadata?.labels?.['kubernetes.io/hostname'] ?? ''
    // Host names need not be node names. If they are, another apiserver's Lease cannot make up for a ready one's.
    const hasNames = ready.every((name) => leases.some((lease) => hostOf(lease) === name))
    const isOfReady = (lease: Lease): boolean => !hasNames || ready.includes(hostOf(lease))
    const wanted = hasNames ? ready.length : await countHostnames(context, ready)
    const active = await renewed(context, identityLeases, wanted, () => apiserverPeriodMs, isOfReady)
    if (wanted < ready.length && active.length >= wanted)
      return notChecked(
        'masters share a hostname, so their apiservers share a Lease. Give each its own hostname',
      )
    if (active.length >= ready.length) return passed(`${counted(ready.length, 'apiserver')} renewing a Lease`)
    const idle = ready.filter((name) => !active.some((lease) => hostOf(lease) === name))
    const who = idle.length === ready.length - active.length ? ` (${andList(idle)})` : ''
    return failed(
      `${ready.length - active.length} of ${counted(ready.length, 'apiserver')} cannot renew their own Lease${who}. Check \`holdfast etcd status\`, webhooks for Leases, and the apiserver's log`,
    )
  },
}
