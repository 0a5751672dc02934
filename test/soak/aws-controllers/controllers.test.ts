import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { elementsAt, textAt, type Xml } from '../../../src/base/aws/xml.ts'
import { sandboxImage } from '../../../src/base/constants.ts'
import { type Bed, startBed, storePlace } from '../../aws-emulator/bed.ts'
import { whyNoMoto } from '../../aws-emulator/moto.ts'
import { type AwsCluster, clusterOn } from '../../e2e/support/aws-cluster.ts'
import { call, ensure, get, patch, remove } from '../../e2e/support/client.ts'
import { defined, eventually } from '../../e2e/support/wait.ts'
import { controllerPrograms, writeControllerImages } from './images.ts'

const name = 'controllers.example.com'
const why = whyNoMoto()
const minutes = 60_000
const driver = 'ebs.csi.aws.com'
const [services, claims, pods] = ['services', 'persistentvolumeclaims', 'pods'].map(
  (kind) => `/api/v1/namespaces/default/${kind}`,
)
const binLabel = 'holdfast.dev/recycle-bin'
const classic = { Version: '2012-06-01' }
const internalNetwork = {
  'service.beta.kubernetes.io/aws-load-balancer-type': 'nlb',
  'service.beta.kubernetes.io/aws-load-balancer-internal': 'true',
}

let bed: Bed
let cluster: AwsCluster

const texts = (xml: Xml, path: string): string[] => elementsAt(xml, path).map(({ text }) => text)

const balancing = async (what: string, list: string, parameters = {}): Promise<Xml[]> =>
  elementsAt(
    await bed.call('elasticloadbalancing', `Describe${what}`, parameters),
    `Describe${what}Result/${list}/member`,
  )
const classicBalancers = () => balancing('LoadBalancers', 'LoadBalancerDescriptions', classic)
const networkBalancers = () => balancing('LoadBalancers', 'LoadBalancers')

/** What the account has, by kind. moto keeps a deleted stack's own target groups, so those are left out. */
async function resources() {
  const { instances, volumes, securityGroups } = await bed.moto.facts()
  const targetGroups = await balancing('TargetGroups', 'TargetGroups')
  const vpcs = elementsAt(await bed.call('ec2', 'DescribeVpcs'), 'vpcSet/item')
  return {
    instances: instances.map(({ id }) => id),
    volumes: volumes.map(({ id }) => id),
    vpcs: vpcs.map((one) => textAt(one, 'vpcId')),
    securityGroups: securityGroups.map(({ id }) => id),
    balancers: [...(await classicBalancers()), ...(await networkBalancers())].map((one) =>
      textAt(one, 'DNSName'),
    ),
    targetGroups: targetGroups.flatMap((one) => /^k8s-.*/.exec(textAt(one, 'TargetGroupName')) ?? []),
  }
}

async function workerRules() {
  const { instances, securityGroups } = await bed.moto.facts()
  const worker = instances.find(({ id }) => id === cluster.worker().id)
  return securityGroups.filter(({ id }) => worker?.securityGroups.includes(id)).flatMap(({ rules }) => rules)
}

/** The controller chooses subnets by their routes, and the stack tags them by their purpose. */
const subnetsFor = async (role: 'elb' | 'internal-elb'): Promise<string[]> =>
  texts(
    await bed.call('ec2', 'DescribeSubnets', {
      'Filter.1.Name': `tag:kubernetes.io/role/${role}`,
      'Filter.1.Value.1': '1',
    }),
    'subnetSet/item/subnetId',
  ).sort()

/** Creates a Service, and finds its load balancer by the address that it gets. */
async function expose(service: string, annotations = {}) {
  const spec = { type: 'LoadBalancer', ports: [{ port: 80 }] }
  await ensure(cluster.client(), services, { metadata: { name: service, annotations }, spec })
  return eventually(`${service} has a load balancer`, 2 * minutes, async () => {
    const { spec, status } = await get(cluster.client(), `${services}/${service}`)
    const { hostname } = defined(status.loadBalancer.ingress?.[0], 'address')
    const all = [...(await classicBalancers()), ...(await networkBalancers())]
    const balancer = all.find((one) => textAt(one, 'DNSName') === hostname)
    return { balancer: defined(balancer, hostname), nodePort: spec.ports[0].nodePort as number }
  })
}

/** The registrar is a stand-in, so this records what the kubelet would learn from the driver. */
async function registerDriver(): Promise<void> {
  const { id, zone } = cluster.worker()
  const zoneLabel = `topology.${driver}/zone`
  const topologyKeys = ['kubernetes.io/os', zoneLabel, 'topology.kubernetes.io/zone']
  await patch(cluster.client(), `/api/v1/nodes/${id}`, { metadata: { labels: { [zoneLabel]: zone } } })
  await patch(cluster.client(), `/apis/storage.k8s.io/v1/csinodes/${id}`, {
    spec: { drivers: [{ name: driver, nodeID: id, topologyKeys }] },
  })
}

/** Creates a claim of the default class, and a pod that uses it. The pod never starts, because nothing mounts it. */
async function attachClaim(claim: string): Promise<{ path: string; id: string }> {
  const metadata = { name: claim }
  await ensure(cluster.client(), claims, {
    metadata,
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
  })
  const containers = [
    { name: 'pause', image: sandboxImage, volumeMounts: [{ name: 'data', mountPath: '/data' }] },
  ]
  const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: claim } }]
  await ensure(cluster.client(), pods, { metadata, spec: { containers, volumes } })
  return eventually(`${claim} is attached, and the recycle bin protects it`, 3 * minutes, async () => {
    const { volumeName } = (await get(cluster.client(), `${claims}/${claim}`)).spec
    const path = `/api/v1/persistentvolumes/${defined(volumeName, 'volume')}`
    const { items } = await get(cluster.client(), '/apis/storage.k8s.io/v1/volumeattachments')
    const attachment = items.find(({ spec }) => spec.source.persistentVolumeName === volumeName)
    expect(attachment?.status).toMatchObject({ attached: true })
    const volume = await get(cluster.client(), path)
    expect(Object.keys(volume.metadata.labels ?? {})).toContain(binLabel)
    return { path, id: volume.spec.csi.volumeHandle }
  })
}

async function describeVolume(id: string) {
  const described = await bed.call('ec2', 'DescribeVolumes', { 'VolumeId.1': id })
  const of = (field: string) => textAt(described, `volumeSet/item/${field}`)
  return {
    type: of('volumeType'),
    encrypted: of('encrypted'),
    size: of('size'),
    zone: of('availabilityZone'),
    instance: of('attachmentSet/item/instanceId'),
  }
}

/** The log of each container of the add-ons. */
async function logs(): Promise<{ container: string; status: number; lines: string[] }[]> {
  const system = '/api/v1/namespaces/kube-system/pods'
  const selector = 'k8s-app in (aws-cloud-controller-manager, ebs-csi-controller, ebs-csi-node)'
  const { items } = await get(cluster.client(), `${system}?labelSelector=${encodeURIComponent(selector)}`)
  const found = []
  for (const { metadata, spec } of items)
    for (const container of spec.containers) {
      const path = `${system}/${metadata.name}/log?container=${container.name}`
      const { status, body } = await call(cluster.client(), 'GET', path, undefined, 20_000)
      found.push({ container: `${metadata.name}/${container.name}`, status, lines: body.split('\n') })
    }
  return found
}

async function printEvidence(): Promise<void> {
  console.log(`IAM denied:\n${bed.front.denied.join('\n')}`)
  await cluster.connect()
  for (const { container, lines } of await logs())
    console.log(`${container}:\n${lines.slice(-30).join('\n')}`)
  const { items } = await get(cluster.client(), '/api/v1/events?fieldSelector=type%3DWarning')
  console.log(items.map(({ involvedObject, message }) => `${involvedObject.name}: ${message}`).join('\n'))
}

/** One master and one worker on an emulated AWS (test/aws-emulator/bed.ts). Each case builds on the one before. */
describe.skipIf(why)(`AWS's own controllers, under the masters' role${why ? ` (${why})` : ''}`, () => {
  let before: Awaited<ReturnType<typeof resources>>
  let data: { path: string; id: string }
  let retained: typeof data

  beforeAll(async () => {
    await controllerPrograms()
    bed = await startBed({ realImages: writeControllerImages })
    cluster = clusterOn(bed, name, `s3://${storePlace.bucket}/${storePlace.prefix}`)
    before = await resources()
  }, 40 * minutes)
  afterEach(async (context) => {
    if (context.task.result?.state === 'fail') await printEvidence().catch((error) => console.log(error))
    await cluster.afterTest(context)
  })
  afterAll(() => cluster?.close())

  test('start in a new cluster, and become leaders', async () => {
    const shape = `--zones=${bed.zones.slice(0, 2)} --master-zones=${bed.zones[0]} --node-count=1 --topology=private`
    await cluster.holdfast('create', 'cluster', name, ...shape.split(' '))

    await cluster.holdfast('update', 'cluster', name, '--yes')

    await cluster.works()
    await cluster.connect()
    await eventually('all four hold their leases', 2 * minutes, async () => {
      const leases = '/apis/coordination.k8s.io/v1/namespaces/kube-system/leases'
      const { items } = await get(cluster.client(), leases)
      expect(items.flatMap(({ metadata, spec }) => (spec.holderIdentity ? metadata.name : []))).toEqual(
        expect.arrayContaining([
          'cloud-controller-manager',
          'ebs-csi-aws-com',
          'external-attacher-leader-ebs-csi-aws-com',
          'external-resizer-ebs-csi-aws-com',
        ]),
      )
    })
  })

  test('a Service gets a public classic load balancer that may reach the worker', async () => {
    const { balancer, nodePort } = await expose('web')

    expect(textAt(balancer, 'Scheme')).toBe('internet-facing')
    expect(texts(balancer, 'Subnets/member').sort()).toEqual(await subnetsFor('elb'))
    expect(texts(balancer, 'Instances/member/InstanceId')).toEqual([cluster.worker().id])
    expect(texts(balancer, 'ListenerDescriptions/member/Listener/InstancePort')).toEqual([`${nodePort}`])
    expect(await workerRules()).toContainEqual(
      expect.objectContaining({ group: textAt(balancer, 'SecurityGroups/member') }),
    )
  })

  test('with annotations, it gets an internal network load balancer', async () => {
    const { balancer, nodePort } = await expose('mail', internalNetwork)

    expect([textAt(balancer, 'Type'), textAt(balancer, 'Scheme')]).toEqual(['network', 'internal'])
    expect(texts(balancer, 'AvailabilityZones/member/SubnetId').sort()).toEqual(
      await subnetsFor('internal-elb'),
    )
    const [listener] = await balancing('Listeners', 'Listeners', {
      LoadBalancerArn: textAt(balancer, 'LoadBalancerArn'),
    })
    const targets = await balancing('TargetHealth', 'TargetHealthDescriptions', {
      TargetGroupArn: textAt(listener, 'DefaultActions/member/TargetGroupArn'),
    })
    expect(targets.map((one) => `${textAt(one, 'Target/Id')}:${textAt(one, 'Target/Port')}`)).toEqual([
      `${cluster.worker().id}:${nodePort}`,
    ])
    expect(await workerRules()).toContainEqual(expect.objectContaining({ protocol: 'tcp', from: nodePort }))
  })

  test('deleted Services leave no load balancer, target group, security group or rule', async () => {
    const state = async () => [await resources(), await workerRules()]
    const earlier = await state()
    await expose('old-web')
    await expose('old-mail', internalNetwork)

    for (const service of ['old-web', 'old-mail']) await remove(cluster.client(), `${services}/${service}`)

    await eventually('they are gone', 2 * minutes, async () => expect(await state()).toEqual(earlier), 2_000)
  })

  test("a claim gets an encrypted volume, attached to its pod's machine", async () => {
    await registerDriver()

    ;[data, retained] = await Promise.all([attachClaim('data'), attachClaim('retained')])

    const { id: instance, zone } = cluster.worker()
    expect(await describeVolume(data.id)).toEqual({
      type: 'gp3',
      encrypted: 'true',
      size: '1',
      zone,
      instance,
    })
  })

  test('the volume grows with its claim', async () => {
    await patch(cluster.client(), `${claims}/data`, { spec: { resources: { requests: { storage: '2Gi' } } } })

    await eventually('only the file system is left to resize', 2 * minutes, async () =>
      expect((await get(cluster.client(), `${claims}/data`)).status.allocatedResourceStatuses).toEqual({
        storage: 'NodeResizePending',
      }),
    )
    expect((await get(cluster.client(), data.path)).spec.capacity).toEqual({ storage: '2Gi' })
    expect(await describeVolume(data.id)).toMatchObject({ size: '2' })
  })

  test("a deleted claim's volume is detached, and deleted once it leaves the recycle bin", async () => {
    const { id, path } = await attachClaim('scratch')
    for (const kind of [pods, claims]) await remove(cluster.client(), `${kind}/scratch`)
    await eventually('the volume is free', 2 * minutes, async () => {
      expect((await get(cluster.client(), path)).status.phase).toBe('Released')
      expect(await describeVolume(id)).toMatchObject({ instance: '' })
    })

    await cluster.holdfast('recycle-bin', 'empty', name, '--yes')

    await eventually('the PV is gone', 2 * minutes, async () =>
      expect((await call(cluster.client(), 'GET', path)).status).toBe(404),
    )
    expect((await resources()).volumes).not.toContain(id)
  })

  test('Kubernetes has refused none of their requests', async () => {
    const all = await logs()

    expect(all.map(({ status }) => status)).toEqual(Array(9).fill(200))
    expect(all.flatMap(({ lines }) => lines).filter((line) => /forbidden/i.test(line))).toEqual([])
  })

  test('`delete cluster` leaves only the retained volume, as its plan says', async () => {
    // Without the label, the policy Retain is the user's own.
    await patch(cluster.client(), retained.path, { metadata: { labels: { [binLabel]: null } } })
    const { kept } = JSON.parse(await cluster.holdfast('delete', 'cluster', name, '-o', 'json'))
    expect(kept).toMatchObject([{ id: retained.id, claim: 'default/retained' }])

    await cluster.holdfast('delete', 'cluster', name, '--yes')

    expect(await resources()).toEqual({ ...before, volumes: [retained.id] })
  })
})
