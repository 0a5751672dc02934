import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type AwsClient, awsClient } from '../../../src/aws/client.ts'
import { formEncode } from '../../../src/aws/sign.ts'
import { ec2 as agentEc2 } from '../../../src/clouds/aws/agent/ec2.ts'
import { repairCalls } from '../../../src/clouds/aws/agent/surroundings.ts'
import { openAwsCloud } from '../../../src/clouds/aws/cloud.ts'
import type { Cloud } from '../../../src/clouds/cloud.ts'
import { silent } from '../../../src/common/events.ts'
import { applyCluster } from '../../../src/operations/apply.ts'
import { backupsOf } from '../../../src/operations/backup-store.ts'
import { createCluster } from '../../../src/operations/create.ts'
import { tryReadDeclared } from '../../../src/operations/declared.ts'
import { deleteCluster, planDeletion } from '../../../src/operations/delete.ts'
import type { Operation } from '../../../src/operations/operation.ts'
import { planCluster } from '../../../src/operations/plan.ts'
import { writeGroup } from '../../../src/spec/write.ts'
import { keys } from '../../../src/store/keys.ts'
import { openS3Store } from '../../../src/store/s3.ts'
import { type Moto, startMoto, whyNoMoto } from '../../aws/moto.ts'
import { sampleBackup } from '../../backups/sample.ts'
import { testOperation } from '../../operations/support.ts'
import { declared } from './template.ts'

const why = whyNoMoto()
const cluster = 'try.example.com'
const region = 'us-east-1'
const credentials = async () => ({ accessKeyId: 'test', secretAccessKey: 'test' })
/** `hello`, in place of Node and the agent. */
const sha256 = '2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824'

/** One cluster on an emulated AWS, from its declaration to its end. The tests follow each other. */
describe.skipIf(why)(`a cluster on AWS${why ? ` (${why})` : ''}`, () => {
  let moto: Moto
  let client: AwsClient
  let cloud: Cloud
  let operation: Operation
  let image: string
  let remove: () => void

  const ec2 = async (
    action: string,
    parameters: Record<string, string> = {},
    service: 'ec2' | 'elasticloadbalancing' = 'ec2',
  ) => {
    const version = service === 'ec2' ? '2016-11-15' : '2012-06-01'
    const headers = { 'content-type': 'application/x-www-form-urlencoded; charset=utf-8' }
    const body = formEncode({ Action: action, Version: version, ...parameters })
    const { status, text } = await client({ service, method: 'POST', path: '/', headers, body })
    expect(status, text).toBe(200)
    return text
  }

  beforeAll(async () => {
    moto = await startMoto()
    const patience = { timeoutMs: 60_000, patienceMs: 60_000 }
    const aws = { region, credentials, endpoint: moto.endpoint, ...patience }
    client = awsClient(aws)
    await client({ service: 's3', method: 'PUT', path: '/state' })
    const made = testOperation()
    remove = made.remove
    const program = { path: join(made.operation.home.dir, 'program'), sha256 }
    writeFileSync(program.path, 'hello')
    const store = openS3Store({ ...aws, bucket: 'state', prefix: 'clusters' })
    cloud = openAwsCloud({
      home: made.operation.home,
      credentials,
      endpoint: moto.endpoint,
      storeUrl: store.location,
      stop: made.stop.signal,
      declared: async (name) => (await tryReadDeclared(store, name))?.declaration,
      programs: {
        agent: async () => program,
        node: () => ({ sha256, path: async () => program.path }),
        archive: async () => program,
      },
    })
    operation = { ...made.operation, store, cloud: async () => cloud }
    image = /ami-\w+/.exec(await ec2('RegisterImage', { Name: 'debian' }))?.[0] ?? ''
  })
  afterAll(async () => {
    remove?.()
    await moto?.stop()
  })

  test('what the account does not have is found before anything is created', async () => {
    const declaration = declared(
      { masterSize: 'm1.gigantic', image: 'ami-00000000' },
      { vpc: 'vpc-12345678' },
    )

    const messages = (await cloud.check(declaration)).map(({ message }) => message)

    expect(messages).toEqual([
      expect.stringContaining('no machines of type m1.gigantic'),
      expect.stringContaining('no machines of type m1.gigantic'),
      expect.stringContaining('no machines of type m1.gigantic'),
      'there is no image ami-00000000 in us-east-1',
      'there is no VPC vpc-12345678 in us-east-1',
    ])
  })

  test('Graviton machines are accepted, but not with an image for another processor', async () => {
    const messagesWith = async (more: object) =>
      (await cloud.check(declared({ nodeSize: 't4g.medium', ...more }))).map(({ message }) => message)

    expect(await messagesWith({})).toEqual([])
    expect(await messagesWith({ image: 'ssm:/aws/service/debian/release/12/latest/amd64' })).toEqual([
      expect.stringMatching(/is for amd64, but machines of type t4g\.medium are arm64/),
    ])
  })

  test('is created as declared, and then up to date', async () => {
    await createCluster(operation, declared({ nodeCount: 2, image }))

    const { steps, quorum } = await applyCluster(operation, cluster)

    expect(steps.map(({ action }) => action)).toEqual(['upload-programs', 'apply-stack'])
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
    expect(endpoint).toEqual({ address: expect.stringMatching(/elb\.amazonaws\.com$/), port: 6443 })
    expect(network?.cidr).toBe('10.0.0.0/16')
    expect((await cloud.endpointTargets?.(cluster))?.map(({ name }) => name).sort()).toEqual(
      machines
        .filter(({ role }) => role === 'master')
        .map(({ id }) => id)
        .sort(),
    )
    expect((await planCluster(operation, cluster)).steps).toEqual([])
  })

  test('a master that dies is replaced', async () => {
    const master = async () =>
      (await cloud.observe(cluster)).machines.find(({ group }) => group === 'master-us-east-1a')
    const before = (await master())?.id ?? ''

    await cloud.power(before, 'kill')

    await expect.poll(async () => (await master())?.id, { timeout: 60_000 }).not.toBe(before)
  })

  test('a worker that an agent terminates gets a successor', async () => {
    const workers = async () =>
      (await cloud.observe(cluster)).machines.flatMap(({ id, role }) => (role === 'node' ? [id] : []))
    const [broken = '', other] = await workers()
    const { restart, terminate } = repairCalls(client, agentEc2(client))

    await restart(broken)
    expect(await workers()).toContain(broken)
    await terminate(broken)

    await expect.poll(workers, { timeout: 60_000 }).not.toContain(broken)
    expect(await workers()).toHaveLength(2)
    expect(await workers()).toContain(other)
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
    const before = await workers()
    const [nodes] = (await cloud.observe(cluster)).groups.filter(({ role }) => role === 'node')
    const words = { where: 'it', reason: 'because' }
    if (!nodes?.userData) throw new Error('there are no workers')
    const grown = { ...nodes, size: 3 }

    await cloud.carryOut(
      cluster,
      { ...words, action: 'set-group', group: grown, userData: nodes.userData },
      silent,
    )
    expect((await workers()).ids).toHaveLength(3)
    const old = before.ids[0] ?? ''
    await cloud.carryOut(
      cluster,
      { ...words, action: 'terminate-machine', machine: old, shrink: true },
      silent,
    )

    const after = await workers()
    expect([after.size, after.ids.length, after.ids.includes(old)]).toEqual([2, 2, false])
    expect((await planCluster(operation, cluster)).steps).toEqual([])
  })

  test('is deleted with what Kubernetes created for it', async () => {
    const owned = `kubernetes.io/cluster/${cluster}`
    const tags = {
      [owned]: 'owned',
      'kubernetes.io/created-for/pvc/namespace': 'default',
      'kubernetes.io/created-for/pvc/name': 'data',
    }
    const claim = Object.entries(tags).flatMap(([key, value], index) => [
      [`TagSpecification.1.Tag.${index + 1}.Key`, key],
      [`TagSpecification.1.Tag.${index + 1}.Value`, value],
    ])
    await ec2('CreateVolume', {
      AvailabilityZone: `${region}a`,
      Size: '1',
      'TagSpecification.1.ResourceType': 'volume',
      ...Object.fromEntries(claim),
    })
    const listener = { Protocol: 'tcp', LoadBalancerPort: '80', InstancePort: '30080' }
    await ec2(
      'CreateLoadBalancer',
      {
        LoadBalancerName: 'web',
        'AvailabilityZones.member.1': `${region}a`,
        ...Object.fromEntries(
          Object.entries(listener).map(([key, value]) => [`Listeners.member.1.${key}`, value]),
        ),
        'Tags.member.1.Key': owned,
        'Tags.member.1.Value': 'owned',
        'Tags.member.2.Key': 'kubernetes.io/service-name',
        'Tags.member.2.Value': 'default/web',
      },
      'elasticloadbalancing',
    )

    const file = join(operation.home.dir, 'snapshot.db')
    writeFileSync(file, 'hello')
    const backup = sampleBackup(new Date(), { cluster, sha256 })
    await cloud.backups?.add(backup, file)
    expect(await operation.store.get(keys.backupKey(cluster))).toBeDefined()

    const planned = await planDeletion(operation, cluster)
    await deleteCluster(operation, cluster)

    expect(planned.map(({ where }) => where)).toEqual([
      'load balancer of service default/web',
      'stack holdfast-try-example-com with 5 machines',
      'claim default/data',
    ])
    expect(await operation.store.list('')).toEqual([])
    expect(await (await backupsOf(operation, cluster)).list(cluster)).toEqual([backup])
    expect(await ec2('DescribeLoadBalancers', {}, 'elasticloadbalancing')).not.toContain('default/web')
    expect(await ec2('DescribeVpcs')).not.toContain(cluster)
  })
})
