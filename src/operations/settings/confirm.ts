import { HoldfastError, messageOf } from '../../base/errors.ts'
import { asStep, type Progress, warn } from '../../base/events.ts'
import { until } from '../../base/until.ts'
import {
  describeFindings,
  kubeProxySubject,
  type SettingsFinding,
  type SettingsScope,
} from '../../control-plane/checks/settings/finding.ts'
import { declaresSettings } from '../../control-plane/checks/settings/machines.ts'
import { kubeProxySettings } from '../../spec/settings/of-group.ts'
import type { Plan, PlanOptions } from '../cluster/plan.ts'
import { type Cluster, clusterOf, type Operation, throwIfStopped } from '../operation.ts'

type Request = Pick<PlanOptions, 'replace' | 'former' | 'drain' | 'keepsDestination'>

const defaultPace = {
  everyMs: 1_000,
  /** A component may be restarting for another reason. */
  graceMs: 10_000,
  /** How long agents may take to notice new kube-proxy settings, and a pod to start with them. */
  rolloutMs: { fast: 60_000, slow: 180_000 },
  /** kube-proxy has no probes. With an invalid configuration, it exits within this time. */
  settleMs: 3_000,
}

/**
 * Reads the declared settings back after a plan has run, and compares the spares that it prepared with the masters.
 * It warns about what it cannot read. `update cluster` also warns about differences that it could not have fixed.
 * @throws HoldfastError `settings-failed` if settings that this command was to apply are not in effect
 */
export async function confirmSettings(
  operation: Operation,
  plan: Plan,
  request: Request,
  pace = defaultPace,
): Promise<void> {
  const { declaration } = plan.settings
  const has = (action: string): boolean => plan.steps.some((step) => step.action === action)
  // A restore has yet to load its data, and `--cloudonly` is for a cluster that cannot be read.
  if (request.keepsDestination || request.drain?.cloudOnly) return
  if (!declaresSettings(declaration) && !has('prepare-spares')) return
  const cluster = await clusterOf(operation, { ...plan.declared, declaration })
  const due = await dueSubjects(cluster, plan, request)
  const isUpdate = !request.former
  if (due.size === 0 && !isUpdate) return
  const controlPlane = await cluster.controlPlane()
  const read = (scope: SettingsScope): Promise<SettingsFinding[]> =>
    controlPlane
      .readSettings(scope)
      .catch((error: unknown) => [{ subject: cluster.name, state: 'unknown', text: messageOf(error) }])
  // On existing hosts, the steps have already waited for kube-proxy.
  const isRolling = !declaration.cluster.spec.hosts && due.has(kubeProxySubject) && has('store-settings')
  const rolloutMs = cluster.cloud.limits.isSlow ? pace.rolloutMs.slow : pace.rolloutMs.fast
  // No step is planned for a final difference, but a rerun must not pass because of that.
  const isDue = ({ subject, isFinal = false }: SettingsFinding): boolean =>
    due.has(subject) || subject === cluster.name || isFinal
  const isMissing = (finding: SettingsFinding): boolean =>
    isDue(finding) && (finding.state === 'differs' || (isRolling && finding.state === 'starting'))

  async function settled(progress: Progress): Promise<SettingsFinding[]> {
    let findings = await read(isUpdate ? () => true : (subject) => due.has(subject))
    const open = new Set(findings.filter(isMissing).map(({ subject }) => subject))
    if (open.size === 0) return findings
    const others = findings.filter(({ subject }) => !open.has(subject))
    const waitsForProxy = isRolling && open.has(kubeProxySubject)
    let missingAtMs = performance.now()
    const hasSettled = async (): Promise<boolean> => {
      throwIfStopped(operation)
      if (findings.some((one) => isMissing(one) && one.isFinal)) return true
      findings = [...others, ...(await read((subject) => open.has(subject)))]
      // A read that fails does not show that a difference has gone.
      const [first] = findings.filter(
        (one) => isMissing(one) || (one.state === 'unknown' && !others.includes(one)),
      )
      if (!first) return performance.now() - missingAtMs >= (waitsForProxy ? pace.settleMs : 0)
      missingAtMs = performance.now()
      progress(first.subject)
      return false
    }
    await until(hasSettled, { timeoutMs: waitsForProxy ? rolloutMs : pace.graceMs, everyMs: pace.everyMs })
    return findings
  }

  const findings = await asStep(
    operation.report,
    'read-settings',
    'Read the settings back',
    async (progress) => {
      const found = await settled(progress)
      const missing = describeFindings(found.filter(isMissing))
      if (missing.length === 0) return found
      throw new HoldfastError(
        'settings-failed',
        `These settings of ${cluster.name} are not in effect:\n${missing.map((line) => `  ${line}`).join('\n')}`,
        { remedy: 'All steps have run, and nothing was rolled back. Once that is fixed, rerun the command.' },
      )
    },
  )
  for (const line of describeFindings(findings.filter(({ state }) => state === 'differs')))
    warn(operation.report, `Settings are not in effect on ${line}`)
  const unconfirmed = findings.filter(
    (one) => isDue(one) && one.state !== 'differs' && one.state !== 'pending',
  )
  for (const line of describeFindings(unconfirmed))
    warn(
      operation.report,
      `Settings are not confirmed on ${line}. \`holdfast validate cluster\` checks them again.`,
    )
}

/** What this command was to give its settings. A repair or a resize does not fail for a difference elsewhere. */
async function dueSubjects(
  { name, cloud, declaration: { cluster } }: Cluster,
  { steps }: Plan,
  { former, replace }: Request,
): Promise<Set<string>> {
  if (cluster.spec.hosts)
    return new Set(
      steps.flatMap((step) => {
        if (step.action === 'configure-kube-proxy') return kubeProxySubject
        return step.action === 'configure-host' || step.action === 'prepare-spares' ? step.nodes : []
      }),
    )
  const isRollingUpdate = replace !== undefined && !replace.machines
  const machines = isRollingUpdate ? (await cloud.observe(name)).machines : []
  const appliesProxy = !former || isRollingUpdate || steps.some(({ action }) => action === 'store-settings')
  return new Set([
    ...machines.flatMap(({ id, group }) => (replace?.groups?.includes(group) === false ? [] : id)),
    ...(appliesProxy && Object.keys(kubeProxySettings(cluster)).length > 0 ? [kubeProxySubject] : []),
  ])
}
