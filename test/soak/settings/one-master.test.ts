import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { ensure, get, nodes, targetIn, targetOf } from '../../e2e/support/client.ts'
import { askJson, holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { inside, machinesOf } from '../../e2e/support/machines.ts'
import { base } from '../../e2e/support/place.ts'

const name = 'kind'
const limitMs = 500_000
const file = join(base, 'kind.yaml')
const roll = ['rolling-update', 'cluster', name, '--yes']
const kept = '/api/v1/namespaces/default/configmaps/kept'

const ofKind = `kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: ${name}
featureGates: { ContextualLogging: false }
nodes: [{ role: control-plane }]
kubeadmConfigPatches:
  - |
    kind: ClusterConfiguration
    apiServer:
      extraArgs: { event-ttl: 2h }
    etcd:
      local:
        extraArgs: { max-txn-ops: "256" }
  - |
    kind: KubeletConfiguration
    maxPods: 70
`

function save(text: string, path: string[], value: unknown): string {
  const documents = parseAllDocuments(text)
  documents[0].setIn(['spec', ...path], value)
  writeFileSync(file, documents.join(''))
  return file
}

const declareFlags = async (flags: object) =>
  mustRun([
    'replace',
    '-f',
    save(await mustRun(['get', 'cluster', name, '-o', 'yaml']), ['apiServer', 'extraArgs'], flags),
  ])

async function expectSettings(): Promise<void> {
  const processes = await inside((await machinesOf('master', name))[0], 'cat /proc/[0-9]*/cmdline')
  for (const flag of ['--event-ttl=2h', '--max-txn-ops=256', '--feature-gates=ContextualLogging=false'])
    expect(processes).toContain(flag)
  expect((await nodes(targetOf(name))).map(({ status }) => status.capacity.pods)).toEqual(['70'])
}

afterAll(() => holdfast(['delete', 'cluster', name, '--yes', '--delete-data']))

test("kind's file becomes a cluster with its settings, by kops' commands", async () => {
  writeFileSync(file, ofKind)
  await mustRun([
    'create',
    '-f',
    save(await mustRun(['create', '-f', file, '--dry-run']), ['egress'], 'none'),
  ])

  await mustRun(['update', 'cluster', name, '--yes', '--admin'], limitMs)

  await expectSettings()
  await ensure(
    targetIn(await mustRun(['export', 'kubecfg', name, '--print'])),
    '/api/v1/namespaces/default/configmaps',
    { metadata: { name: 'kept' } },
  )
})

test('the only master crashes with a flag: reverting repairs it, and a backup from then restores without the flag', {
  timeout: 900_000,
}, async () => {
  await declareFlags({ 'event-ttl': '2h', 'audit-log-mode': 'nonsense' })
  expect(await holdfast(roll, limitMs)).toMatchObject({
    code: 3,
    err: expect.stringContaining('invalid audit log mode'),
  })
  const [{ id }] = await askJson(['backup', 'create', name])

  await declareFlags({ 'event-ttl': '2h' })
  await mustRun(roll, limitMs)

  await get(targetOf(name), kept)
  await mustRun(['delete', 'cluster', name, '--yes'])

  const restored = await holdfast(['restore', '--name', name, '--backup', id, '--yes'], limitMs)

  expect(restored).toMatchObject({
    code: 0,
    err: expect.stringContaining('were not rolled out to all machines'),
  })
  await get(targetOf(name), kept)
  await expectSettings()
})
