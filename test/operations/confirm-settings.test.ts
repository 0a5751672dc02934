import { expect, test } from 'vitest'
import { kubeProxySubject } from '../../src/control-plane/checks/settings/finding.ts'
import { confirmSettings } from '../../src/operations/settings/confirm.ts'
import { declarationWith } from '../core/healing/declared.ts'
import { declare } from './support.ts'

const pace = { everyMs: 1, graceMs: 30, rolloutMs: { fast: 300, slow: 300 }, settleMs: 30 }
const settings = { kubeProxy: { oomScoreAdj: -900 }, kubelet: { maxPods: 90 } }
const plain = declare()
const local = { ...plain, cluster: { ...plain.cluster, spec: { ...plain.cluster.spec, ...settings } } }
const stores = [{ action: 'store-settings' }]
const found = (subject: string, state: string, more = {}) => [{ subject, state, text: state, ...more }]
const proxy = (state: string, more = {}) => found(kubeProxySubject, state, more)

/** @param rounds what each read finds. The last one repeats. */
async function confirmed(declaration, steps: object[], request: object, ...rounds) {
  const warnings: string[] = []
  let reads = 0
  const readSettings = async (scope) => {
    const round = rounds[Math.min(reads++, rounds.length - 1)]
    if (round instanceof Error) throw round
    return round.filter(({ subject }) => scope(subject))
  }
  const machines = [
    { id: 'm', group: 'masters' },
    { id: 'w', group: 'nodes' },
  ]
  const operation = {
    stop: new AbortController().signal,
    report: (event) => event.type === 'warning' && warnings.push(event.message),
    cloud: async () => ({ limits: {}, observe: async () => ({ machines }) }),
    controlPlaneProvider: async () => ({ open: async () => ({ readSettings }) }),
  }
  const plan = { steps, declared: {}, settings: { declaration } }
  const result = await confirmSettings(operation, plan, request, pace).then(
    () => (warnings.length > 0 ? 'warns' : 'passes'),
    (error) => error.code ?? error,
  )
  return { result, reads }
}

const [update, scale, roll] = [{}, { former: plain }, { former: plain, replace: {} }]
const failed = 'settings-failed'

test.each([
  ['a kube-proxy setting arrives', stores, update, [proxy('differs'), proxy('starting'), []], 'passes'],
  ['its rollout continues', stores, update, [proxy('differs'), proxy('rolling')], 'warns'],
  ['it never arrives', stores, update, [proxy('differs')], failed],
  ['no pod starts with it', stores, update, [proxy('starting')], failed],
  ['the first pod crashes', stores, update, [proxy('starting'), proxy('rolling'), proxy('differs')], failed],
  ['a rerun finds it missing', [], update, [proxy('differs')], failed],
  ['a resize does not apply it', [], scale, [proxy('differs')], 'passes'],
  ['the cluster is still starting', stores, update, [new Error('starting')], 'warns'],
  ['machines await a rolling update', stores, update, [found('w', 'pending')], 'passes'],
  ['a new machine is booting', [], update, [found('w', 'unknown')], 'passes'],
  ['update cannot fix a machine', [], update, [found('w', 'differs')], 'warns'],
  ['a rolling update leaves a difference', [], roll, [found('w', 'differs')], failed],
  ['a component was only restarting', [], roll, [found('w', 'differs'), []], 'passes'],
  ['a rolling update cannot read a machine', [], roll, [found('w', 'unknown')], 'warns'],
  [
    'another group differs',
    [],
    { ...roll, replace: { groups: ['masters'] } },
    [found('w', 'differs')],
    'passes',
  ],
  ['a machine is repaired', [], { ...roll, replace: { machines: ['m'] } }, [found('w', 'differs')], 'passes'],
  ['a restore creates the cluster', stores, { keepsDestination: true }, [proxy('differs')], 'passes'],
])('%s', async (_, steps, request, rounds, expected) => {
  expect((await confirmed(local, steps, request, ...rounds)).result).toBe(expected)
})

test('nothing is read without settings, and nothing is awaited that cannot arrive', async () => {
  expect(await confirmed(plain, [], update, [])).toEqual({ result: 'passes', reads: 0 })
  expect(await confirmed(local, stores, update, proxy('differs', { isFinal: true }))).toEqual({
    result: failed,
    reads: 1,
  })
})

test.each([
  ['configure-host', settings, 'd', failed],
  ['configure-host', settings, 'e', 'warns'],
  ['prepare-spares', {}, 'd', failed],
])('on hosts, after %s with %j, a difference on %s: %s', async (action, declared, host, expected) => {
  const steps = [{ action, nodes: ['d'] }]

  const { result } = await confirmed(
    declarationWith('abc+d', declared),
    steps,
    update,
    found(host, 'differs'),
  )

  expect(result).toBe(expected)
})
