import { expect, test } from 'vitest'
import {
  agentsReport,
  automaticActions,
  noManifestCopies,
  noRepairs,
  workloadsRun,
} from '../../../src/control-plane/seats/checks/agents.ts'
import { spaceOnDisks } from '../../../src/control-plane/seats/checks/etcd.ts'
import { recreatedPart } from '../../../src/state/store/heartbeats.ts'
import { contextOf, healthy } from './support.ts'

const run = (reportedAt: string) =>
  agentsReport.run(
    contextOf({
      ...healthy(),
      heartbeats: { ...healthy().heartbeats, 'nodes-1': { machine: 'nodes-1', at: reportedAt, waiting: {} } },
      objects: {
        '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases': [
          { metadata: { name: 'nodes-1' }, spec: { renewTime: '2001-01-01T12:00:00.000000Z' } },
        ],
      },
    }),
  )

test('an agent is named if it is silent while its kubelet reports, whatever this computer’s clock says', async () => {
  expect(await run('2001-01-01T11:59:00Z')).toMatchObject({ ok: true })
  expect(await run('2001-01-01T11:50:00Z')).toMatchObject({
    ok: false,
    reason: expect.stringMatching(/nodes-1 .* 10 min/),
  })
})

test.each([
  ['has never reported', undefined],
  ['last reported long ago', { machine: 'master-b-1', at: '2001-01-01T00:00:00Z', waiting: {} }],
])('no check takes it for good news that an agent %s', async (_, heartbeat) => {
  const observed = healthy()
  observed.heartbeats['master-b-1'] = heartbeat as never
  const reason = expect.stringContaining('master-b-1 has not reported')

  expect(await agentsReport.run(contextOf(observed))).toMatchObject({ ok: false, reason })
  for (const check of [automaticActions, noManifestCopies, noRepairs, workloadsRun, spaceOnDisks])
    expect(await check.run(contextOf(observed))).toMatchObject({ note: 'not-checked', reason })
})

test('a machine whose Node was recreated fails a check, with the remedy of its agent', async () => {
  const observed = healthy()
  const waiting = { [recreatedPart]: 'replace it' }
  observed.heartbeats['nodes-1'] = { machine: 'nodes-1', at: new Date().toISOString(), waiting }

  expect(await automaticActions.run(contextOf(observed))).toMatchObject({
    ok: false,
    reason: expect.stringMatching(/nodes-1.*replace it/),
  })
})
