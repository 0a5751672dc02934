import { error, type Problem } from '../../../base/errors.ts'
import { asStep } from '../../../base/events.ts'
import { throwOnProblems } from '../../../operations/cluster/create.ts'
import { type Operation, throwIfStopped } from '../../../operations/operation.ts'
import { tryReadDeclared } from '../../../state/declared.ts'
import { exposedOf } from '../balancers/balancer.ts'
import { dryRun } from '../dry-run.ts'
import { copyToHub } from '../hub-records.ts'
import { externalProblems, type Identity, membershipProblems } from '../membership.ts'
import { type Consent, pinApps } from '../pins.ts'
import { type FleetStep, fleetProblems, planFleet, unroutableProblems } from '../plan.ts'
import { type DeclaredFleet, fleetNames, readFleet, tryReadFleet, writeFleet } from '../records.ts'
import { actOnFleet } from './act.ts'
import { balancerProblems, closeFleetBalancer } from './balancer.ts'
import { isTaken } from './hub.ts'
import { membersWith, observeAppLocations, observeFleet } from './observe.ts'
import { reach, readTraits, type Session, withFleetLock, withSession } from './session.ts'

export interface FleetPlan {
  fleet: string
  steps: FleetStep[]
  problems: Problem[]
}

interface FleetChange {
  /** @param former undefined for a new fleet */
  change(former: DeclaredFleet | undefined): Promise<DeclaredFleet>
  /** Runs the checks that need the live clusters. */
  check?(session: Session, wanted: DeclaredFleet): Promise<Problem[]>
  consent?: Consent
  /** If false, the change is only planned, and nothing is stored. */
  apply: boolean
}

/**
 * Changes a fleet spec and applies it. After an interruption, rerunning the command resumes.
 * @throws InvalidInputError with all problems, before anything is changed
 */
export async function changeFleet(
  operation: Operation,
  name: string,
  asked: FleetChange,
): Promise<FleetPlan> {
  const refused = `Cannot apply this change to fleet ${name}`
  const declare = async () => {
    const former = await tryReadFleet(operation.store, name)
    const wanted = await asked.change(former)
    throwOnProblems(fleetProblems(wanted), refused)
    const found = [
      ...membershipProblems(wanted, former, await readTraits(operation, [wanted])),
      ...(await nameProblems(operation, wanted)),
    ]
    throwOnProblems(found, refused)
    return { former, wanted, warnings: found }
  }
  const run = async (): Promise<FleetPlan> => {
    const { former, wanted: declared, warnings } = await declare()
    const before = former ?? declared
    return withSession(operation, [declared, before], async (session) => {
      const observed = await observeAppLocations(session, before, declared)
      const { fleet: wanted, problems: losses } = pinApps(before, declared, observed, asked.consent ?? {})
      const present = await observeFleet(session, wanted)
      const { steps, problems } = planFleet(wanted, present)
      const hasOtherBalancer = former?.address !== wanted.address || former?.dns?.zone !== wanted.dns?.zone
      const exposesMore = exposedOf(wanted).some((one) => !former || !exposedOf(former).includes(one))
      problems.push(
        ...warnings,
        ...losses,
        ...unroutableProblems(wanted, before, present),
        ...externalProblems(wanted, await identitiesOf(session, wanted)),
        ...(await balancerProblems(session, wanted, hasOtherBalancer || exposesMore)),
        ...(await siteProblems(session, wanted, former)),
        ...((await asked.check?.(session, wanted)) ?? []),
      )
      problems.push(...(await joiningProblems(session, wanted, steps)))
      throwOnProblems(problems, refused)
      if (!asked.apply) return { fleet: name, steps, problems }
      // Nothing is exposed at this point, but an interrupted command may have left something behind.
      if (former && hasOtherBalancer) await closeFleetBalancer(session, former)
      await writeFleet(operation.store, wanted)
      await runSteps(session, [wanted, before], steps)
      await copyToHub(reach(session, wanted.hub).api, wanted)
      return { fleet: name, steps, problems }
    })
  }
  if (!asked.apply) return run()
  // Validate first, because taking the lock writes a record to the store.
  await declare()
  return withFleetLock(operation, name, run)
}

async function runSteps(
  session: Session,
  fleets: readonly [wanted: DeclaredFleet, former: DeclaredFleet],
  steps: readonly FleetStep[],
): Promise<void> {
  const { operation } = session
  for (const [at, step] of steps.entries()) {
    throwIfStopped(operation)
    await asStep(
      operation.report,
      `${step.action} ${step.name}`,
      `${step.name}: ${step.reason}`,
      (progress) => actOnFleet(session, fleets[0], step, progress),
    )
    // A credential plugin's token may expire while the engine is being built.
    if (step.action === 'prepare-hub')
      return withSession(operation, fleets, (fresh) => runSteps(fresh, fleets, steps.slice(at + 1)))
  }
}

async function identitiesOf(
  { reached }: Session,
  { kubeconfigs }: DeclaredFleet,
): Promise<Map<string, Identity>> {
  const found = [...(kubeconfigs ? reached : [])].map(
    async ([name, { api, caPem }]): Promise<[string, Identity]> => {
      const { metadata } = await api.get('/api/v1/namespaces/kube-system')
      return [name, { caPem, uid: metadata?.uid }]
    },
  )
  return new Map(await Promise.all(found))
}

/** Like `changeFleet`, for a fleet that must already exist. */
export const changeDeclaredFleet = (
  operation: Operation,
  name: string,
  change: (former: DeclaredFleet) => DeclaredFleet | Promise<DeclaredFleet>,
  options: Omit<FleetChange, 'change'>,
): Promise<FleetPlan> =>
  changeFleet(operation, name, {
    ...options,
    change: async (former) => change(former ?? (await readFleet(operation.store, name))),
  })

async function nameProblems({ store }: Operation, wanted: DeclaredFleet): Promise<Problem[]> {
  const problems: Problem[] = []
  for (const { member } of wanted.kubeconfigs ?? [])
    if (await tryReadDeclared(store, member))
      problems.push(
        error('members', `Holdfast already has a cluster named ${member}`, 'Choose another member name.'),
      )
  for (const name of (await fleetNames(store)).filter((one) => one !== wanted.name)) {
    // Another fleet's corrupt record must not block a repair of this one.
    const { hub = '', members = [] } = (await readFleet(store, name).catch(() => undefined)) ?? {}
    for (const shared of [wanted.hub, ...wanted.members].filter((one) => [hub, ...members].includes(one)))
      problems.push(
        error(
          shared === wanted.hub ? 'hub' : 'members',
          `${shared} belongs to the fleet ${name}`,
          'Specify another cluster.',
        ),
      )
  }
  return problems
}

async function siteProblems(
  session: Session,
  wanted: DeclaredFleet,
  former: DeclaredFleet | undefined,
): Promise<Problem[]> {
  const problems: Problem[] = []
  const hub = session.reached.get(wanted.hub)
  if (hub && (await isTaken(hub.api, wanted.name)))
    problems.push(
      error('hub', `${wanted.hub} already has another Sveltos installation`, 'Specify another cluster.'),
    )
  if (former && former.hub !== wanted.hub && session.reached.has(former.hub))
    problems.push(error('hub', `the current hub, ${former.hub}, is still up`, 'Delete that cluster first.'))
  const leaving = former?.members.filter((name) => !wanted.members.includes(name)) ?? []
  for (const app of wanted.apps)
    for (const name of await membersWith(session, leaving, app))
      problems.push(
        error(
          'members',
          `${name} still runs ${app.name}`,
          `Run \`holdfast fleet drain ${wanted.name} ${name}\` first.`,
        ),
      )
  return problems
}

/** A joining member receives the applications, and may already have objects with the same names. */
async function joiningProblems(
  session: Session,
  { apps }: DeclaredFleet,
  steps: readonly FleetStep[],
): Promise<Problem[]> {
  const problems: Problem[] = []
  for (const { name } of steps.filter(({ action }) => action === 'register-member'))
    for (const app of apps) problems.push(...(await dryRun(reach(session, name).api, name, app, undefined)))
  return problems
}
