import { HoldfastError } from '../../../base/errors.ts'
import { type Host, HostCommandError } from '../../../base/exec/host.ts'
import {
  isKubeletReplaced,
  isMasterHost,
  kubeletRemedy,
  type RebootNode,
  survivesReboot,
} from '../../../core/plan/reboot.ts'
import { holdPackages } from '../host/packages.ts'
import { readFiles } from '../host/read-files.ts'
import { rebootCommand } from '../host/reboot-command.ts'
import { readInstallation } from '../observe/installation.ts'
import { drain, uncordonHosts } from '../steps/drain.ts'
import { transferLeadership } from '../steps/members.ts'
import { whileDrained } from '../steps/settings.ts'
import { type ConnectedNode, connected, type StepContext } from '../steps/step-context.ts'
import { dnfConfigFile, excludingKubernetes } from './dnf-excludes.ts'
import { isRebootRequired, type RebootObservation, readBoot } from './observe.ts'
import type { Turns } from './record.ts'
import { untilBack } from './until-back.ts'

/** The context for rebooting one host. */
export interface RebootContext extends StepContext {
  patch: string | undefined
  ifNeeded: boolean
  backWithinMs: number
  turns: Turns
  /**
   * Observes the cluster until it is safe to disrupt this host.
   * @param timeoutMs 0 observes it once
   * @throws HoldfastError `cluster-incomplete`
   */
  untilSafe(timeoutMs?: number): Promise<RebootObservation>
  /** @throws InvalidInputError if the host would not work after a reboot */
  refuseUnbootable(): Promise<void>
  warn(message: string): void
}

/** Patches and reboots one host. Each stage is recorded before it begins, so an interrupted command resumes there. */
export async function rebootHost(
  context: RebootContext,
  planned: RebootObservation,
  node: RebootNode,
): Promise<void> {
  const { turns, patch, backWithinMs: timeoutMs } = context
  const one = connected(context, node)
  const { stage, boot: formerBoot } = turns.of(node.name) ?? {}
  if (stage === 'rebooting' && (await hasLeftBoot(one, formerBoot))) {
    // Its apiserver may still be drained in the load balancers, and this ends the drain.
    await withoutClients(context, planned, node, () => untilBack(context, one, { formerBoot, timeoutMs }))
  } else {
    await context.untilSafe()
    // The pods of a cluster's only node have nowhere to go.
    if (planned.nodes.length > 1) await drain(context, node.name)
    if (patch !== undefined && stage !== 'rebooting') await patchHost(context, one, patch)
    const isNeeded = !context.ifNeeded || (await isRebootRequired(one.host))
    if (isNeeded && patch !== undefined) await context.refuseUnbootable()
    await (isNeeded ? reboot(context, one) : untilBack(context, one, { timeoutMs }))
  }
  await uncordonHosts(context, [node.name])
  await turns.set(node.name, { stage: 'finished' })
}

const hasLeftBoot = ({ host }: ConnectedNode, former: string | undefined): Promise<boolean> =>
  readBoot(host).then(
    ({ id, isStopping }) => id !== former || isStopping,
    () => true,
  )

/** @throws HoldfastError `patch-failed` */
async function patchHost(
  context: RebootContext,
  { node, host }: ConnectedNode,
  patch: string,
): Promise<void> {
  const { name, versions: [running = ''] = [] } = node
  await untilNoPatchRuns(host)
  // A patch may restart containerd, and the drain may have taken a long time.
  await context.untilSafe()
  const { kubelet = running, held: stillHeld = [] } = context.turns.of(name) ?? {}
  const held = [...new Set([...stillHeld, ...(await unheldPackages(host))])]
  await context.turns.set(name, { stage: 'patching', kubelet, held })
  const { programs: before } = await readInstallation(host)
  context.progress('running the patch')
  await runPatch(host, patch, held)
  const { programs: after } = await readInstallation(host)
  for (const program of ['kubeadm', 'kubectl', 'kubelet'] as const)
    if (before[program] !== after[program])
      context.warn(
        `The patch changed ${program} on ${name} from ${before[program] ?? 'none'} to ${after[program] ?? 'none'}`,
      )
  const { version } = await context.untilSafe()
  if (!isKubeletReplaced({ ...node, installedKubelet: after.kubelet }, kubelet, version)) return
  throw new HoldfastError(
    'patch-failed',
    `The patch replaced kubelet ${kubelet}, so ${name} was not rebooted`,
    {
      remedy: `${kubeletRemedy(kubelet)} Then exclude the Kubernetes packages from the patch.`,
    },
  )
}

async function reboot(context: RebootContext, one: ConnectedNode): Promise<void> {
  const { node, host } = one
  const observed = await context.untilSafe()
  const hasPeers = isMasterHost(node) && survivesReboot(observed)
  const now = observed.nodes.find(({ name }) => name === node.name)
  if (hasPeers && now?.leads) await transferLeadership(context, observed, now)
  if (isMasterHost(node)) await context.agents.install(host)
  await withoutClients(context, observed, node, async () => {
    if (hasPeers) await context.untilSafe(0)
    const { id: formerBoot } = await readBoot(host)
    await context.turns.set(node.name, { stage: 'rebooting', boot: formerBoot })
    context.progress('rebooting')
    await (isMasterHost(node) ? context.agents.run(host, 'reboot-master') : host.run(rebootCommand()))
    await untilBack(context, one, { formerBoot, timeoutMs: context.backWithinMs })
  })
}

/** Load balancers send no new connections to a master during the action, if others can take them. */
function withoutClients(
  context: StepContext,
  observed: RebootObservation,
  { name }: RebootNode,
  action: () => Promise<void>,
): Promise<void> {
  const master = observed.nodes.find((node) => node.name === name && isMasterHost(node))
  return master && survivesReboot(observed) ? whileDrained(context, observed, master, action) : action()
}

const patchLog = '/var/log/holdfast-patch.log'
const patchLock = '/run/holdfast-patch'
const patchTimeoutMs = 3_600_000

/** The output goes to a file, because a package manager that writes to a dropped connection would die halfway. */
const patchScript = (dnfConfig: string | undefined): string => `
(umask 077; : >${patchLog})
${excludingKubernetes(dnfConfig)}
(eval "$HOLDFAST_PATCH") >>${patchLog} 2>&1 </dev/null || { status=$?; tail -n 15 ${patchLog} >&2; exit $status; }`

/** A patch runs to completion even if the command that started it was killed. */
async function untilNoPatchRuns(host: Host): Promise<void> {
  await host.run(['flock', patchLock, 'true'], { timeoutMs: patchTimeoutMs })
}

/** The Kubernetes packages that `apt upgrade` would replace, because they are installed and not held. */
async function unheldPackages(host: Host): Promise<string[]> {
  const list = 'dpkg-query --list kubeadm kubectl kubelet 2>/dev/null || :'
  const { stdout } = await host.run(['sh', '-c', list])
  return [...stdout.matchAll(/^ii +(kube[a-z]+)/gm)].map(([, name = '']) => name)
}

/**
 * Runs the user's shell command as root.
 * @param held packages for apt to hold during the patch
 * @throws HoldfastError `patch-failed`
 */
async function runPatch(host: Host, patch: string, held: readonly string[]): Promise<void> {
  const release = async (): Promise<unknown> => held.length > 0 && host.run(['apt-mark', 'unhold', ...held])
  const dnfConfig = (await readFiles(host, [dnfConfigFile])).get(dnfConfigFile)
  await holdPackages(host, held)
  try {
    // With `--close`, a daemon that the patch starts does not inherit the lock.
    await host.run(['flock', '--close', patchLock, 'sh', '-c', patchScript(dnfConfig)], {
      env: { HOLDFAST_PATCH: patch, DEBIAN_FRONTEND: 'noninteractive' },
      timeoutMs: patchTimeoutMs,
    })
  } catch (error) {
    // After a lost connection, the patch may still be running.
    if (!(error instanceof HostCommandError)) throw error
    await release().catch(() => {})
    throw patchFailed(error)
  }
  await release()
}

const patchFailed = ({ host, reason, exitStatus, stderr }: HostCommandError): HoldfastError =>
  new HoldfastError(
    'patch-failed',
    `The patch failed on ${host} (${reason ?? `exit code ${exitStatus}`})\n${stderr}`.trim(),
    {
      remedy: `${host} was not rebooted, and is still cordoned. The full output is in ${patchLog} on the host. Rerun the command to resume.`,
    },
  )
