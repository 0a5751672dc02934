import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { beforeAll, describe, expect, test } from 'vitest'
import { readMachine } from '../../../src/control-plane/checks/machines/read.ts'
import { readHostFacts } from '../../../src/control-plane/kubeadm/host/facts.ts'
import { apiServicesPath } from '../../../src/kube/api/admission.ts'
import { isPossible } from './empty-host.ts'
import { fakeRoot, nodeFiles } from './fake-root.ts'

/** What `validate --quick` costs on existing hosts, in counts that a busy computer does not change. */

const ownPids = ['--pid', '--fork', '--mount-proc', '--kill-child']

/** In a new PID namespace, the ID of a process shows how many have started before it. */
async function forksOnMaster(read: (host: never) => Promise<unknown>): Promise<number> {
  const files = await nodeFiles('master')
  // The first shell, the command itself and the last shell do not count.
  const script = `"$@"; sh -c 'echo "forks $(($$ - 3))" >&2'; :`
  let forks = 0
  async function run(command: string[], options: object) {
    const result = await fakeRoot(files).run(
      ['unshare', ...ownPids, 'sh', '-ec', script, 'sh', ...command],
      options,
    )
    forks += Number(/forks (\d+)\n$/.exec(result.stderr)?.[1])
    return result
  }
  await read({ name: 'a', run } as never)
  return forks
}

describe.runIf(isPossible)('on a master', () => {
  test('the facts script forks at most 60 times', async () => {
    expect(await forksOnMaster(async (host) => ({ ...(await readHostFacts(host)) }))).toBeLessThanOrEqual(60)
  })

  test('its certificates and processes are read with at most 160 forks', async () => {
    const forks = await forksOnMaster((host) => readMachine(host, { name: 'a', address: '10.0.0.1' }))

    expect(forks).toBeLessThanOrEqual(160)
  })
})

describe.runIf(isPossible)('`validate --quick` with ten hosts', () => {
  type Run = Record<'commands' | 'probes' | 'relays', number> & { checks: { name: string }[] }
  let found: Run
  let withRook: Run

  beforeAll(async () => {
    const path = (file: string): string => JSON.stringify(join(import.meta.dirname, file))
    const program = `
      const { standInCluster } = await import(${path('stand-in-cluster.ts')})
      const { validate, lists } = await standInCluster(10)
      const run = () => validate(['--import', ${path('no-deadlines.ts')}])
      const plain = await run()
      lists['${apiServicesPath}'] = [{ metadata: { name: 'v1.ceph.rook.io' } }]
      lists['/apis/ceph.rook.io/v1/cephclusters'] = [{ metadata: { name: 'ceph', namespace: 'rook' } }]
      console.log(JSON.stringify([plain, await run()]))
      process.exit()`
    const node = [process.execPath, '--input-type=module', '--eval', program]
    const words = ['--net', ...ownPids, 'sh', '-ec', 'ip link set lo up; "$@"', 'sh', ...node]
    const limit = { timeout: 200_000, killSignal: 'SIGKILL' } as const
    ;[found, withRook] = JSON.parse((await promisify(execFile)('unshare', words, limit)).stdout)
  })

  test.each(['masters-ready', 'workers-ready', 'etcd-data', 'kubelets', 'processes', 'certificates'])(
    'fully checks %s',
    (wanted) => {
      const check = found.checks.find(({ name }) => name === wanted)

      expect(check).toMatchObject({ ok: true })
      expect(check).not.toHaveProperty('note')
    },
  )

  test('still finds a Ceph that the spec does not declare', () => {
    expect(withRook.checks.map(({ name }) => name)).toContain('ceph')
  })

  // Three on each host, and three more on each master.
  test('runs at most 39 commands over SSH', () => expect(found.commands).toBeLessThanOrEqual(39))
  test('sends at most 6 readiness probes', () => expect(found.probes).toBeLessThanOrEqual(6))
  test('opens at most 12 relays', () => expect(found.relays).toBeLessThanOrEqual(12))
})
