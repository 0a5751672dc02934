import { join } from 'node:path'
import { beforeAll, describe, expect, test } from 'vitest'
import { type KubeList, type Node, nodes, targetOf } from './support/client.ts'
import { askJson, holdfast, mustRun, startHoldfast } from './support/holdfast.ts'
import { inside, machinesOf, masterOf } from './support/machines.ts'
import { base, clusterName } from './support/place.ts'
import { sharedCluster } from './support/state.ts'
import { eventually } from './support/wait.ts'

beforeAll(async () => {
  await sharedCluster()
})

describe('what is there is listed', () => {
  test('machines, volumes and instance groups, for people and for programs', async () => {
    const masters = (await machinesOf('master')).map(({ id }) => id)
    const table = await mustRun(['get', 'machines', clusterName])
    for (const id of masters) expect(table).toMatch(new RegExp(`^${id} .*running`, 'm'))
    const machines = await askJson<{ id: string }[]>(['get', 'machines', clusterName])
    expect(machines).toHaveLength(4)
    const volumes = await askJson<{ attachedTo?: string }[]>(['get', 'volumes', clusterName])
    expect(volumes).toHaveLength(6)
    expect(new Set(volumes.map(({ attachedTo }) => attachedTo))).toEqual(new Set(masters))
    const groups = await mustRun(['get', 'instancegroups', '--name', clusterName])
    for (const name of ['master-a', 'master-b', 'master-c', 'nodes']) expect(groups).toContain(name)
  })
})

describe('a machine is looked into', () => {
  test('logs of the agent, of kubelet and of a static pod, and what comes while one waits', async () => {
    const { id } = await masterOf('a')
    expect(await mustRun(['logs', id, '--name', clusterName])).toContain(`agent on ${id}`)
    expect(await mustRun(['logs', id, '-c', 'kubelet', '--name', clusterName])).toMatch(/kubelet\[\d+\]/)
    expect(await mustRun(['logs', id, '-c', 'etcd-main', '--name', clusterName])).toContain('"level":"info"')

    const following = startHoldfast(['logs', id, '-c', 'system', '-f', '--name', clusterName], 30_000)
    let seen = ''
    following.child.stdout?.on('data', (text: string) => {
      seen += text
    })
    await eventually('a new line is shown', 15_000, async () => {
      await inside({ id }, 'logger written-while-followed')
      expect(seen).toContain('written-while-followed')
    })
    following.child.kill('SIGINT')
    await following.done
  })

  test('a command in it, with its exit code', async () => {
    const { id, address } = await masterOf('b')
    expect(await mustRun(['shell', '--name', clusterName, id, 'ip', '-4', '-br', 'address'])).toContain(
      address,
    )
    expect((await holdfast(['shell', '--name', clusterName, id, 'sh', '-c', 'exit 7'])).code).toBe(7)
  })

  test('one that is not there is an error, naming those that are', async () => {
    const ran = await holdfast(['logs', 'master-z-1', '--name', clusterName])
    expect(ran.code).not.toBe(0)
    expect(ran.err).toContain((await masterOf('a')).id)
  })
})

describe('the bundled kubectl and the exported kubeconfig', () => {
  test('kubectl speaks to this cluster, and its exit code is handed on', async () => {
    const listed = await mustRun(['--name', clusterName, 'kubectl', 'get', 'nodes', '-o', 'json'])
    const { items } = JSON.parse(listed) as KubeList<Node>
    expect(items).toHaveLength(4)
    const ran = await holdfast(['--name', clusterName, 'kubectl', 'get', 'pod', 'nowhere'])
    expect(ran.code).toBe(1)
    expect(ran.err).toContain('NotFound')
  })

  test('export kubeconfig writes where it is told, and it works', async () => {
    const file = join(base, 'exported')
    await mustRun(['export', 'kubeconfig', clusterName, '--kubeconfig', file])
    expect(await nodes(targetOf(clusterName, file))).toHaveLength(4)
  })
})
