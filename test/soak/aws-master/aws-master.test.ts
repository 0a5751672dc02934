import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import { elementsAt, textAt } from '../../../src/base/aws/xml.ts'
import { sandboxImage } from '../../../src/base/constants.ts'
import { localHost } from '../../../src/base/exec/local.ts'
import { machineAccess } from '../../../src/clouds/aws/instances.ts'
import type { ListedBackup } from '../../../src/operations/backups/backups.ts'
import { type Bed, operatorRange, startBed, storePlace } from '../../aws-emulator/bed.ts'
import { whyNoMoto } from '../../aws-emulator/moto.ts'
import { hostConformance } from '../../conformance/host.ts'
import { type AwsCluster, callsOf, clusterOn, ids } from '../../e2e/support/aws-cluster.ts'
import { call, ensure, get, type Node, type Pod, remove } from '../../e2e/support/client.ts'
import { expectRolesInPods, tokenFile, verifiedClaims } from '../../e2e/support/pod-identity.ts'
import { defined, eventually, throughout } from '../../e2e/support/wait.ts'

const name = 'cloudy.example.com'
const why = whyNoMoto()
const pods = '/api/v1/namespaces/default/pods'
const before = '/api/v1/namespaces/default/configmaps/before'

/** One master and one worker on an emulated AWS (test/aws-emulator/bed.ts), in a network that exists. */
describe.skipIf(why)(`machines on AWS${why ? ` (${why})` : ''}`, () => {
  let bed: Bed
  let cluster: AwsCluster
  const master = () => cluster.masterIn(0).id
  const holdfast = (...words: string[]) => cluster.holdfast('--name', name, ...words)

  beforeAll(async () => {
    bed = await startBed()
    cluster = clusterOn(bed, name, `s3://${storePlace.bucket}/${storePlace.prefix}`)
    for (const [variable, value] of Object.entries(bed.env)) vi.stubEnv(variable, value)
  })
  afterEach((context) => cluster.afterTest(context))
  afterAll(async () => {
    await cluster?.close()
    vi.unstubAllEnvs()
  })

  test('boot from user data, create their volumes and become Ready', async () => {
    await bed.addZone('example.com')
    await bed.addDiscoveryStore('public-keys')
    const file = join(cluster.computer, 'cluster.yaml')
    writeFileSync(file, await declare(bed))

    await holdfast('create', '-f', file, '--yes')

    await cluster.works()
    await cluster.connect()
    expect(await cluster.readyNodes()).toEqual(ids(bed.machines()))
    const calls = callsOf(bed, master(), 'ec2')
    expect(calls.length, calls.join(', ')).toBeLessThanOrEqual(30)
    await ensure(cluster.client(), '/api/v1/namespaces/default/configmaps', { metadata: { name: 'before' } })
  })

  test('kubectl on the internet reaches the API by the name in its kubeconfig', async () => {
    const kubectl = [join(bed.assets.binDir, 'kubectl'), '--kubeconfig', join(cluster.computer, 'config')]

    const { stdout } = await localHost().run([...bed.outside, ...kubectl, 'cluster-info'])

    expect(stdout).toContain(`https://api.${name}:6443`)
  })

  test('security groups keep a worker from etcd, and only masters give up on connections early', async () => {
    const connects = async (port: number) =>
      (
        await cluster.start([
          'shell',
          cluster.worker().id,
          'timeout',
          '2',
          'bash',
          '-c',
          `: </dev/tcp/${cluster.masterIn(0).address}/${port}`,
        ])
      ).code
    const retries = (id: string) =>
      holdfast('shell', id, 'grep', '-rl', 'tcp_retries2', '/etc/sysctl.d').catch(() => '')

    expect([await connects(10250), await connects(2379)]).toEqual([0, 124])
    expect([await retries(master()), await retries(cluster.worker().id)]).toEqual([
      expect.stringContaining('etcd'),
      '',
    ])
  })

  test('they get the add-ons of AWS, which know their instances', async () => {
    const path = '/apis/apps/v1/namespaces/kube-system/daemonsets'
    await eventually('the last object', 60_000, () =>
      get(cluster.client(), `${path}/aws-cloud-controller-manager`),
    )

    expect(await get(cluster.client(), `/api/v1/nodes/${master()}`)).toMatchObject({
      metadata: {
        labels: {
          'topology.kubernetes.io/region': bed.region,
          'node.kubernetes.io/instance-type': 't3.medium',
        },
      },
      spec: { providerID: `aws:///${bed.zones[0]}/${master()}` },
    })
    expect(await get(cluster.client(), '/apis/storage.k8s.io/v1/storageclasses/standard')).toMatchObject({
      provisioner: 'ebs.csi.aws.com',
    })
  })

  test('kubelet gets credentials for images in ECR', async () => {
    const registry = '123456789012.dkr.ecr.eu-west-1.amazonaws.com'
    const image = `${registry}/shop:1`
    const pod = {
      metadata: { name: 'shop' },
      spec: { nodeName: master(), containers: [{ name: 'shop', image }] },
    }

    // The machine has no way to the registry itself.
    await eventually('the pod is accepted', 30_000, () => ensure(cluster.client(), pods, pod))

    await eventually('the machine asks AWS', 60_000, async () =>
      expect(callsOf(bed, master(), 'ecr')).toContain('GetAuthorizationToken'),
    )
    await remove(cluster.client(), `${pods}/shop`)
    const host = await machineAccess({ dir: cluster.computer })(bed.region, master())
    const { stdout } = await host.run(['/opt/holdfast/registries/ecr'], { input: JSON.stringify({ image }) })
    expect(JSON.parse(stdout).auth).toEqual({
      [registry]: { username: 'AWS', password: expect.stringMatching(/./) },
    })
  })

  test('a pod gets a token that AWS can verify, for the role that trusts it', async () => {
    const roles = elementsAt(await bed.call('iam', 'ListRoles'), 'ListRolesResult/Roles/member')
    const role = defined(
      roles.find((one) => textAt(one, 'RoleName').includes('uploader')),
      'role',
    )
    await expectRolesInPods(cluster.client(), textAt(role, 'Arn'), bed.region)
    const containers = [{ name: 'pause', image: sandboxImage }]

    await ensure(cluster.client(), pods, {
      metadata: { name: 'uploader' },
      spec: { serviceAccountName: 'uploader', nodeName: master(), containers },
    })

    const token = await eventually('the token is mounted', 60_000, async () => {
      const [pid] =
        (await holdfast('shell', master(), 'sh', '-c', 'grep -l AWS_ROLE_[A]RN /proc/*/environ || :')).match(
          /\d+/,
        ) ?? []
      return holdfast('shell', master(), 'cat', `/proc/${pid}/root${tokenFile}`)
    })
    const { iss, sub, aud } = await verifiedClaims(token, bed.readPublic)
    const [{ Condition }] = JSON.parse(decodeURIComponent(textAt(role, 'AssumeRolePolicyDocument'))).Statement
    const issuer = iss.replace('https://', '')
    expect(Condition).toEqual({ StringEquals: { [`${issuer}:sub`]: sub, [`${issuer}:aud`]: aud[0] } })
    await remove(cluster.client(), `${pods}/uploader`)
  })

  hostConformance('an instance', async () => ({
    host: await machineAccess({ dir: cluster.computer })(bed.region, master()),
    folder: '/root/conformance',
  }))

  test('operators inspect and repair them from outside their network', async () => {
    expect(await holdfast('logs', master(), '--tail', '3')).toContain(' ip-10-')
    expect(await holdfast('kubectl', 'get', 'nodes', '-o', 'name')).toContain(`node/${master()}\n`)
    expect(await holdfast('component', 'restart', 'kube-scheduler')).toMatch(/kube-scheduler +ready/)
    const [status] = JSON.parse(await holdfast('component', 'status', 'kube-scheduler', '-o', 'json'))
    expect(status).toHaveProperty('restarts')
    expect(await holdfast('certs', 'list')).toContain('apiserver.crt')
    expect(
      await holdfast('load', 'image', join(bed.assets.imagesDir, 'pause.tar'), '--tag', 'mine:1'),
    ).toContain('mine:1')
    expect(await holdfast('validate', 'cluster', '--quick')).toContain('1 of 1 voters')
  })

  /** A pod on the worker that a budget keeps there, until the result is called. */
  async function protectedPod(podName: string): Promise<() => Promise<void>> {
    const labels = { app: podName }
    const budgets = '/apis/policy/v1/namespaces/default/poddisruptionbudgets'
    const spec = { nodeName: cluster.worker().id, containers: [{ name: 'pause', image: sandboxImage }] }
    await ensure(cluster.client(), pods, { metadata: { name: podName, labels }, spec })
    await ensure(cluster.client(), budgets, {
      metadata: { name: podName },
      spec: { minAvailable: 1, selector: { matchLabels: labels } },
    })
    await eventually('the pod runs', 60_000, async () =>
      expect((await get<Pod>(cluster.client(), `${pods}/${podName}`)).status.phase).toBe('Running'),
    )
    return () => remove(cluster.client(), `${budgets}/${podName}`)
  }

  test('a spot worker that is interrupted evicts its pods while it still runs', async () => {
    const { id } = cluster.worker()
    await (await protectedPod('spot'))()

    bed.announceEnd(id, 'spot')

    await eventually('the pod is gone', 60_000, async () =>
      expect((await call(cluster.client(), 'GET', `${pods}/spot`)).status).toBe(404),
    )
    expect(await get<Node>(cluster.client(), `/api/v1/nodes/${id}`)).toMatchObject({
      spec: { unschedulable: true },
    })
    await cluster.terminate(id)
    await cluster.works()
  })

  test('a group that ends a worker waits while a budget holds a pod', async () => {
    const { id } = cluster.worker()
    const release = await protectedPod('held')

    bed.announceEnd(id, 'group')

    await throughout(45_000, async () =>
      expect((await get<Pod>(cluster.client(), `${pods}/held`)).metadata.deletionTimestamp).toBeUndefined(),
    )
    expect([...new Set(callsOf(bed, id, 'autoscaling'))]).toEqual(['RecordLifecycleActionHeartbeat'])
    await release()
    await eventually('the worker ends', 60_000, async () => expect(ids(bed.machines())).not.toContain(id))
    // A drain ends once a pod has stopped. Its kubelet may have had no time to remove the object.
    const { items } = await get(cluster.client(), `${pods}?labelSelector=app%3Dheld`)
    expect(items.filter(({ status }) => !['Succeeded', 'Failed'].includes(status.phase))).toEqual([])
    await cluster.works()
  })

  test('backups are in the bucket, and one of them brings back what was deleted', async () => {
    const listed = async () =>
      JSON.parse(await holdfast('backup', 'list', '--output', 'json')) as ListedBackup[]
    await eventually('an automatic backup of both etcd clusters', 180_000, async () =>
      expect((await listed()).length).toBeGreaterThan(1),
    )
    expect((await listed()).every(({ manual, damage }) => !manual && !damage)).toBe(true)

    await holdfast('backup', 'create')

    const taken = (await listed()).filter(({ manual }) => manual)
    expect(taken.map(({ etcd }) => etcd).sort()).toEqual(['events', 'main'])
    await remove(cluster.client(), before)
    for (const where of [[], ['--on', master()]])
      expect(await holdfast('backup', 'diff', 'latest', '-n', 'default', ...where)).toMatch(
        /deleted +configmap\/before/,
      )

    await holdfast('etcd', 'restore', taken.find(({ etcd }) => etcd === 'main')?.id ?? '', '--yes')

    await get(cluster.client(), before)
  })

  test('the console’s output is there if SSH fails', async () => {
    await holdfast('shell', master(), 'systemctl', 'stop', 'ssh')
    const closeAll = 'for s in "$1"/ssh/*; do [ ! -S "$s" ] || ssh -O exit -o ControlPath="$s" x; done'
    await localHost().run(['sh', '-c', closeAll, 'sh', cluster.computer])

    expect(await holdfast('logs', master())).toContain('Kernel command line')
  })

  test('when its group ends a master, it stops first, and the next one comes back with its volumes', async () => {
    const first = master()

    bed.announceEnd(first, 'group')

    await eventually('the end of the first machine', 90_000, async () =>
      expect(ids(bed.machines())).not.toContain(first),
    )
    await cluster.works()
    await get(cluster.client(), before)
  })

  test('after the cluster was deleted, its backups bring it back', async () => {
    await holdfast('delete', 'cluster', '--yes')
    expect(await cluster.holdfast('get', 'clusters', '-o', 'json')).not.toContain(name)

    await holdfast('restore', '--yes')

    expect(await holdfast('kubectl', 'get', 'configmap', 'before', '-o', 'name')).toBe('configmap/before\n')
  })
})

/** Creates a network with a public subnet and two private ones, and declares a cluster in it. */
async function declare({ call: ask, zones: [zone = ''], gateway }: Bed): Promise<string> {
  const VpcId = textAt(await ask('ec2', 'CreateVpc', { CidrBlock: '10.1.0.0/16' }), 'vpc/vpcId')
  const subnet = async (at: number) =>
    textAt(
      await ask('ec2', 'CreateSubnet', { VpcId, CidrBlock: `10.1.${at}.0/24`, AvailabilityZone: zone }),
      'subnet/subnetId',
    )
  const [open, , closed] = [await subnet(0), await subnet(1), await subnet(2)]
  const GatewayId = textAt(await ask('ec2', 'CreateInternetGateway'), 'internetGateway/internetGatewayId')
  const RouteTableId = textAt(await ask('ec2', 'CreateRouteTable', { VpcId }), 'routeTable/routeTableId')
  await ask('ec2', 'CreateRoute', { RouteTableId, GatewayId, DestinationCidrBlock: '0.0.0.0/0' })
  await ask('ec2', 'AssociateRouteTable', { RouteTableId, SubnetId: open })
  // The network's own Instance Connect Endpoint.
  const GroupId = textAt(
    await ask('ec2', 'CreateSecurityGroup', { GroupName: 'ssh', GroupDescription: 'ssh', VpcId }),
    'groupId',
  )
  await ask('ec2', 'AuthorizeSecurityGroupIngress', {
    GroupId,
    IpProtocol: 'tcp',
    FromPort: '22',
    ToPort: '22',
    CidrIp: `${gateway}/32`,
  })
  const image = textAt(await ask('ec2', 'RegisterImage', { Name: 'debian' }), 'imageId')
  const shared = `zones: [${zone}], image: ${image}, securityGroups: [${GroupId}]`
  return `apiVersion: holdfast.dev/v1
kind: Cluster
metadata: {name: ${name}}
spec:
  cloud: aws
  zones: [${zone}]
  dnsZone: example.com
  etcd:
    main: {volumeSizeGib: 3, quotaBytes: 1073741824}
    events: {volumeSizeGib: 2, quotaBytes: 536870912}
  addons: {metricsServer: false}
  aws:
    vpc: ${VpcId}
    subnets: [${closed}]
    utilitySubnets: [${open}]
    apiAccess: [${operatorRange}]
    discoveryStore: s3://public-keys
    serviceAccounts: [{namespace: default, name: uploader}]
---
apiVersion: holdfast.dev/v1
kind: InstanceGroup
metadata: {name: master-a, cluster: ${name}}
spec: {role: master, ${shared}}
---
apiVersion: holdfast.dev/v1
kind: InstanceGroup
metadata: {name: nodes, cluster: ${name}}
spec: {role: node, ${shared}, maxSize: 3, mixedInstancesPolicy: {instances: [t3.medium, t3a.medium], onDemandAboveBase: 0}}
`
}
