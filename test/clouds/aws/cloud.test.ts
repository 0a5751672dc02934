import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { awsClient } from '../../../src/base/aws/client.ts'
import { textAt } from '../../../src/base/aws/xml.ts'
import { silent } from '../../../src/base/events.ts'
import { ec2 as agentEc2 } from '../../../src/clouds/aws/agent/ec2.ts'
import { repairCalls } from '../../../src/clouds/aws/agent/instance-provider.ts'
import { clusterId, ownerOf } from '../../../src/clouds/aws/spec/tags.ts'
import type { Cloud } from '../../../src/clouds/cloud.ts'
import { backupsByName } from '../../../src/operations/backups/store.ts'
import { applyCluster } from '../../../src/operations/cluster/apply.ts'
import { createCluster } from '../../../src/operations/cluster/create.ts'
import { deleteCluster, planDeletion } from '../../../src/operations/cluster/delete.ts'
import { planCluster } from '../../../src/operations/cluster/plan.ts'
import { replaceDeclared } from '../../../src/operations/cluster/replace.ts'
import type { Operation } from '../../../src/operations/operation.ts'
import { writeCluster, writeGroup } from '../../../src/spec/write.ts'
import { readDeclared } from '../../../src/state/declared.ts'
import { keys } from '../../../src/state/store/keys.ts'
import { openS3Store } from '../../../src/state/store/s3.ts'
import { type Account, credentialsOf, startAccount } from '../../aws-emulator/account.ts'
import { lagMs } from '../../aws-emulator/lists.ts'
import { whyNoMoto } from '../../aws-emulator/moto.ts'
import { addKopsCluster, addServices } from '../../aws-emulator/services.ts'
import { sampleBackup } from '../../state/backups/sample.ts'
import { operatorOf, sha256 } from './operator.ts'
import { declared } from './template.ts'

const why = whyNoMoto()
const cluster = 'try.example.com'
const region = 'us-east-1'
const untilListed = () => new Promise((resolve) => setTimeout(resolve, lagMs))

/** One cluster on an emulated AWS, from its declaration to its end, next to one of kops. The tests follow each other. */
describe.skipIf(why)(`a cluster on AWS${why ? ` (${why})` : ''}`, () => {
  let account: Account
  let cloud: Cloud
  let operation: Operation
  let other: ReturnType<typeof operatorOf>
  let kops: Awaited<ReturnType<typeof addKopsCluster>>
  let image: string
  let remove: () => void

  const asMachineOf = async (group: string) => {
    const { id = '' } = (await cloud.observe(cluster)).machines.find((one) => one.group === group) ?? {}
    return {
      id,
      aws: { region, endpoint: account.endpoint, credentials: credentialsOf(id), timeoutMs: 60_000 },
    }
  }

  beforeAll(async () => {
    account = await startAccount()
    await account.prepare('state')
    ;({ cloud, operation, remove } = operatorOf(account, 'clusters'))
    other = operatorOf(account, 'others')
    kops = await addKopsCluster(account, cluster)
    image = textAt(await account.call('ec2', 'RegisterImage', { Name: 'debian' }), 'imageId')
  })
  afterEach(() => expect(account.front.denied.splice(0)).toEqual([]))
  afterAll(async () => {
    remove?.()
    other?.remove()
    await account?.stop()
  })

  test('is created as declared, and then up to date', async () => {
    await createCluster(operation, declared({ nodeCount: 2, image }))

    const { steps, quorum } = await applyCluster(operation, cluster)

    expect(steps.map(({ action }) => action)).toEqual(['upload-programs', 'apply-stack'])
    await untilListed()
    expect(quorum.at(-1)).toMatchObject({ voters: 3, running: 3, mayLose: 1 })
    const { groups, machines, endpoint, network } = await cloud.observe(cluster)
    expect(groups.map(({ name, size }) => [name, size])).toEqual([
      ['master-us-east-1a', 1],
      ['master-us-east-1b', 1],
      ['master-us-east-1c', 1],
      ['nodes', 2],
    ])
    expect(
      machines
        .filter(({ role }) => role === 'master')
        .map(({ zone }) => zone)
        .sort(),
    ).toEqual(['a', 'b', 'c'].map((letter) => region + letter))
    expect(endpoint).toEqual({ address: expect.stringMatching(/^[a-z\d-]+\.elb\.us-east-1\./), port: 6443 })
    expect(network?.cidr).toBe('10.0.0.0/16')
    expect((await cloud.endpointTargets?.(cluster))?.map(({ name }) => name).sort()).toEqual(
      machines
        .filter(({ role }) => role === 'master')
        .map(({ id }) => id)
        .sort(),
    )
    expect((await planCluster(operation, cluster)).steps).toEqual([])
  })

  test('under their roles, machines learn that a record is missing, create it, and reach no further', async () => {
    const storeOf = async (group: string) =>
      openS3Store({ ...(await asMachineOf(group)).aws, bucket: 'state', prefix: 'clusters' })
    const [master, worker] = [await storeOf('master-us-east-1a'), await storeOf('nodes')]

    await master.put(keys.agentLock(cluster, 'duties'), '{}', { ifAbsent: true })
    await worker.put(keys.machine(cluster, 'i-1'), '{}')

    expect(await worker.get(keys.join(cluster, 'i-1'))).toBeUndefined()
    await expect(worker.get(keys.privateAuthority(cluster, 'ca'))).rejects.toThrow('403')
    await expect(master.put(keys.clusterSpec(cluster), '')).rejects.toThrow('403')
    const { aws } = await asMachineOf('master-us-east-1a')
    await expect(agentEc2(awsClient(aws)).reboot(kops.master)).rejects.toThrow('UnauthorizedOperation')
    const everything = { service: 's3', method: 'GET', path: '/state', query: { 'list-type': '2' } } as const
    expect((await awsClient(aws)(everything)).status).toBe(403)
    expect(account.front.denied.splice(0)).toHaveLength(4)
    await operation.store.delete(keys.agentLock(cluster, 'duties'))
    await operation.store.delete(keys.machine(cluster, 'i-1'))
  })

  test.each([cluster, 'try-example.com'])(
    '%s in another state store neither takes nor deletes its stack',
    async (name) => {
      const before = await cloud.observe(cluster)
      const { cluster: exported } = (await readDeclared(operation.store, cluster)).declaration
      await createCluster(other.operation, declared({ name }, exported.spec.aws))

      const { problems } = await planCluster(other.operation, name)
      await deleteCluster(other.operation, name)

      expect(problems.map(({ message }) => message)).toEqual([
        expect.stringContaining('belongs to another cluster'),
      ])
      expect(await cloud.observe(cluster)).toEqual(before)
    },
  )

  test('finding the clusters of a store does not list its backups', async () => {
    await account.addBackups({ bucket: 'state', prefix: 'others' }, 'old', 1)
    let requests = 0
    const count = () => requests++
    account.front.server.on('request', count)

    await other.operation.store.list('')

    account.front.server.off('request', count)
    expect(requests).toBeLessThan(20)
  })

  test('a file without the UUID keeps it, and one with another is refused', async () => {
    const replace = (aws?: { uuid: string }) =>
      replaceDeclared(operation, {
        sources: [{ text: writeCluster(declared({}, aws).cluster), file: 'mine.yaml' }],
        cluster,
      })
    const before = (await readDeclared(operation.store, cluster)).declaration

    await replace()

    await expect(replace({ uuid: crypto.randomUUID() })).rejects.toMatchObject({
      problems: [{ path: 'cluster.spec.aws.uuid' }],
    })
    expect((await readDeclared(operation.store, cluster)).declaration).toEqual(before)
  })

  test('a master that dies is replaced', async () => {
    const master = async () =>
      (await cloud.observe(cluster)).machines.find(({ group }) => group === 'master-us-east-1a')
    const before = (await master())?.id ?? ''

    await cloud.power(before, 'kill')

    await expect.poll(async () => (await master())?.id ?? before, { timeout: 60_000 }).not.toBe(before)
  })

  test('a worker that an agent terminates gets a successor', async () => {
    const workers = async () =>
      (await cloud.observe(cluster)).machines.flatMap(({ id, role }) => (role === 'node' ? [id] : []))
    const [broken = '', spared] = await workers()
    const client = awsClient((await asMachineOf('master-us-east-1b')).aws)
    const { restart, terminate } = repairCalls(client, agentEc2(client))

    await restart(broken)
    expect(await workers()).toContain(broken)
    await terminate(broken)

    await expect.poll(workers, { timeout: 60_000 }).not.toContain(broken)
    await expect.poll(workers, { timeout: 60_000 }).toHaveLength(2)
    expect(await workers()).toContain(spared)
  })

  test('with --cloudonly, a worker ends without waiting for its group’s hook', async () => {
    const { id } = await asMachineOf('nodes')
    const step = { action: 'terminate-machine', machine: id, where: id, reason: '' } as const
    const before = account.front.calls.length

    await cloud.apply(cluster, step, silent, { cloudOnly: true })

    const actions = account.front.calls.slice(before).map(({ action }) => action)
    expect(actions.filter((action) => action.startsWith('Terminate'))).toEqual([
      'TerminateInstanceInAutoScalingGroup',
      'TerminateInstances',
    ])
    await untilListed()
  })

  test('a change of one group changes nothing else, and no running machine', async () => {
    const before = (await cloud.observe(cluster)).machines.map(({ id }) => id)
    const [nodes] = declared({ nodeCount: 2, image, nodeSize: 't3.large' }).groups.slice(-1)
    if (nodes) await operation.store.put(keys.group(cluster, 'nodes'), writeGroup(nodes))

    const { steps } = await applyCluster(operation, cluster)

    const changes = steps.flatMap((step) => (step.action === 'apply-stack' ? step.changes : []))
    expect(changes).toEqual([expect.stringMatching(/^change EC2::LaunchTemplate Holdfastnodes/)])
    expect((await cloud.observe(cluster)).machines.map(({ id }) => id)).toEqual(before)
  })

  test('a rolling update starts an additional worker, and ends an old one without a successor', async () => {
    const workers = async () => {
      const { groups, machines } = await cloud.observe(cluster)
      const ids = machines.filter(({ role }) => role === 'node').map(({ id }) => id)
      return { size: groups.find(({ name }) => name === 'nodes')?.size, ids }
    }
    await untilListed()
    const before = await workers()
    const [nodes] = (await cloud.observe(cluster)).groups.filter(({ role }) => role === 'node')
    const words = { where: 'it', reason: 'because' }
    if (!nodes?.userData) throw new Error('there are no workers')
    const grown = { ...nodes, size: 3 }

    await cloud.apply(
      cluster,
      { ...words, action: 'set-group', group: grown, userData: nodes.userData },
      silent,
    )
    await expect.poll(async () => (await workers()).ids, { timeout: 60_000 }).toHaveLength(3)
    const old = before.ids[0] ?? ''
    await cloud.apply(cluster, { ...words, action: 'terminate-machine', machine: old, shrink: true }, silent)

    const after = await workers()
    expect([after.size, after.ids.length, after.ids.includes(old)]).toEqual([2, 2, false])
    expect((await planCluster(operation, cluster)).steps).toEqual([])
  })

  test('is deleted with what Kubernetes created for it, and with nothing of the kops cluster', async () => {
    const { declaration } = await readDeclared(operation.store, cluster)
    const vpc = (await cloud.observe(cluster)).network?.device ?? ''
    const subnets = await account.call('ec2', 'DescribeSubnets', {
      'Filter.1.Name': 'vpc-id',
      'Filter.1.Value.1': vpc,
    })
    const { securityGroups } = await account.moto.facts()
    const nodesGroup = securityGroups.find(({ description }) => description.startsWith('workers'))?.id ?? ''
    const network = { vpc, subnet: textAt(subnets, 'subnetSet/item/subnetId'), nodesGroup }
    const services = await addServices(account, clusterId(ownerOf(declaration.cluster)), network)
    const kopsBefore = await kops.describe()
    await untilListed()
    const file = join(operation.home.dir, 'snapshot.db')
    writeFileSync(file, 'hello')
    const backup = sampleBackup(new Date(), { cluster, sha256 })
    await (await cloud.backups(cluster)).add(backup, file)
    expect(await operation.store.get(keys.backupKey(cluster))).toBeDefined()

    const { kept } = await planDeletion(operation, cluster)
    const { steps: planned } = await planDeletion({ ...operation, deletesData: true }, cluster)
    await deleteCluster({ ...operation, deletesData: true }, cluster)

    // No API says whether its policy is Delete.
    expect(kept.map(({ claim }) => claim)).toEqual(['default/data'])
    expect(planned.map(({ where }) => where)).toEqual([
      'load balancer of service default/mail',
      'load balancer of service default/web',
      'target groups and security groups of services',
      'stack holdfast-try-example-com with 5 machines',
      'claim default/data',
    ])
    expect(await operation.store.list('')).toEqual([])
    expect(await (await backupsByName(operation, cluster)).list(cluster)).toEqual([backup])
    expect(Object.entries(await services.describe()).filter(([, text]) => text !== '')).toEqual([])
    expect(JSON.stringify(await account.call('ec2', 'DescribeVpcs'))).not.toContain(vpc)
    expect(Object.values(kopsBefore)).not.toContain('')
    expect(await kops.describe()).toEqual(kopsBefore)
  })
})
