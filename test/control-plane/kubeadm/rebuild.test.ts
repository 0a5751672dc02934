import { Readable } from 'node:stream'
import { gzipSync } from 'node:zlib'
import { expect, onTestFinished, test, vi } from 'vitest'
import { rebuildOnHosts } from '../../../src/control-plane/kubeadm/etcd/rebuild.ts'
import * as files from '../../../src/control-plane/kubeadm/host/read-files.ts'
import * as members from '../../../src/control-plane/kubeadm/steps/members.ts'
import * as steps from '../../../src/control-plane/kubeadm/steps/step-context.ts'
import * as lostNodes from '../../../src/kube/drain/lost-nodes.ts'

/** Recovers from the data on master a. Master b, or a quorum elsewhere, returns while that data is copied. */
async function recover(returning?: 'quorum' | 'host') {
  const tasks: string[] = []
  const written: string[] = []
  const writeFile = async (_: string, text: string) => void written.push(text)
  const isBack = (what: string) => what === returning && tasks.includes('snapshot-data')
  const answer = async (what: string) => (isBack(what) ? { members: [] } : Promise.reject(new Error('down')))
  const host = {
    name: 'a',
    async run(_, { readOutput } = {}) {
      await readOutput?.(Readable.from([gzipSync('snapshot')]))
      return { stdout: '8' }
    },
    upload: async () => {},
    writeFile,
  }
  const member = { status: () => answer('quorum'), memberList: () => answer('quorum') }
  const context = {
    cluster: { metadata: { name: 'shop' } },
    etcd: async () => ({ clients: { of: () => member }, masters: [{ id: 'b' }] }),
    agents: {
      async run(_, task: string) {
        tasks.push(task)
        if (task === 'place-data') throw new Error('the old data was replaced')
      },
    },
  }
  const from = { kind: 'member', where: 'a', folder: '/var/lib/etcd', generation: 1 }
  const error = await rebuildOnHosts(
    {
      context,
      report() {},
      survivors: [{ name: 'a', peerUrl: 'https://a:2380', host, copies: [from] }],
      absent: [{ name: 'b', run: () => answer('host') }],
      workers: [{ name: 'w', run: async () => ({ stdout: '' }), writeFile }],
    },
    { copies: [from], decision: { do: 'rebuild', generation: 2, from } },
    { refuseLostLock: async () => {}, backupKey: async () => undefined },
  ).catch((error: unknown) => error)
  return { error, tasks, written }
}

test.each(['quorum', 'host'] as const)(
  'a recovery resumes the old members if a %s returns during the copy',
  async (returning) => {
    const { error, tasks } = await recover(returning)

    expect(error).toMatchObject({ code: 'recovery-outdated' })
    expect(tasks.slice(-4)).toEqual(['prepare-data', 'discard-data', 'resume-pods', 'end-recovery'])
  },
)

test('masters and workers record the new generation before any data is replaced', async () => {
  const { error, written } = await recover()

  expect(error).toMatchObject({ message: 'the old data was replaced' })
  expect(written.map((text) => JSON.parse(text).generations)).toEqual([{ main: 2 }, { main: 2 }])
})

test.each([
  [['a', 'b'], 0],
  [['a'], 1],
  [[], 1],
])('with the controller-manager held on %j, pods leave lost hosts %i times', async (held, times) => {
  onTestFinished(() => void vi.restoreAllMocks())
  const leave = vi.spyOn(lostNodes, 'leaveLostNodes').mockResolvedValue([])
  vi.spyOn(steps, 'untilReady').mockResolvedValue()
  vi.spyOn(members, 'compareData').mockResolvedValue()
  vi.spyOn(files, 'readFiles').mockImplementation(
    async ({ name }, paths) => new Map(held.includes(name) ? paths.map((path) => [path, '']) : []),
  )
  const context = {
    api: async () => ({}),
    etcd: async () => ({ clients: {}, masters: [], members: [] }),
    agents: { run: async () => {} },
  }
  const [external, warnings] = [{ masters: [{ name: 'a' }, { name: 'b' }] }, []]
  const report = ({ type, message }) => type === 'warning' && warnings.push(message)

  await rebuildOnHosts(
    { context, report, survivors: [], lost: ['c'], external },
    { decision: { do: 'resume' } },
    { refuseLostLock: async () => {} },
  )

  expect(leave).toHaveBeenCalledTimes(times)
  expect(warnings).toEqual(times ? [] : [expect.stringContaining('controller-manager is stopped')])
})
