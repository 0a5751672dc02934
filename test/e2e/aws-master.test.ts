import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { architecture } from '../../src/assets/architecture.ts'
import { sha256OfFile } from '../../src/assets/manifest.ts'
import { textAt } from '../../src/aws/xml.ts'
import { backupPublicKey } from '../../src/backups/operator-key.ts'
import { machineAccess } from '../../src/clouds/aws/machine-access.ts'
import { archiveName } from '../../src/clouds/aws/programs.ts'
import { tags } from '../../src/clouds/aws/tags.ts'
import { userDataScript } from '../../src/clouds/aws/user-data.ts'
import { kubernetes } from '../../src/common/constants.ts'
import { type KubeApi, type KubeObject, kubeApi } from '../../src/controlplane/api.ts'
import { localHost } from '../../src/hosts/local.ts'
import type { ListedBackup } from '../../src/operations/backups.ts'
import { issueCertificate } from '../../src/pki/certificates.ts'
import { ensureClusterPki } from '../../src/pki/cluster-pki.ts'
import { joinDocuments } from '../../src/spec/load.ts'
import { parseDocuments } from '../../src/spec/parse.ts'
import { writeCluster, writeGroup } from '../../src/spec/write.ts'
import { keys } from '../../src/store/keys.ts'
import { openS3Store } from '../../src/store/s3.ts'
import type { StateStore } from '../../src/store/store.ts'
import { resolveHome } from '../../src/system/home.ts'
import { type Bed, startBed, storePlace } from '../aws/bed.ts'
import { whyNoMoto } from '../aws/moto.ts'
import { testCli } from '../cli/support.ts'
import { hostConformance } from '../conformance/host.ts'
import { isSoak } from './support/place.ts'
import { eventually } from './support/wait.ts'

const cluster = 'cloudy.example.com'
const { bucket, prefix } = storePlace
const why = whyNoMoto()

const declared = `
apiVersion: holdfast.dev/v1
kind: Cluster
metadata: {name: ${cluster}}
spec:
  cloud: aws
  zones: [us-east-1a]
  etcd:
    main: {volumeSizeGib: 3, quotaBytes: 1073741824}
    events: {volumeSizeGib: 2, quotaBytes: 536870912}
  addons: {metricsServer: false}
---
apiVersion: holdfast.dev/v1
kind: InstanceGroup
metadata: {name: master-a, cluster: ${cluster}}
spec: {role: master, seat: a, zones: [us-east-1a], size: 1}
`

/** One master on an emulated AWS (test/aws/bed.ts): nothing but user data tells the machine what it is. */
describe.skipIf(why)(`a master on AWS${why ? ` (${why})` : ''}`, () => {
  let bed: Bed
  let store: StateStore
  let pauseImage: string
  let agent: { path: string; sha256: string }
  let api: KubeApi
  const cli = testCli()

  beforeAll(async () => {
    const kubernetesVersion = kubernetes.defaultVersion
    bed = await startBed()
    const { assets } = bed
    agent = { path: assets.agentBundle, sha256: assets.agentSha256 }
    pauseImage = join(assets.imagesDir, 'pause.tar')
    for (const [name, value] of Object.entries(bed.env)) vi.stubEnv(name, value)
    store = openS3Store({
      bucket,
      prefix,
      region: bed.region,
      endpoint: bed.moto.endpoint,
      credentials: async () => ({ accessKeyId: 'operator', secretAccessKey: 'secret' }),
    })
    const nodeSha256 = await sha256OfFile(assets.nodeBinary)
    await declare(store, bed.vpc)
    await store.put(keys.backupKey(cluster), (await backupPublicKey({ dir: cli.home })).pem)
    const place = { region: bed.region, bucket, prefix, endpoint: bed.endpoint }
    const userData = { cluster, group: 'master-a', role: 'master', seat: 'a', kubernetesVersion } as const
    const script = userDataScript({
      ...place,
      userData: { ...userData, agentSha256: agent.sha256, settings: { nodeLabels: {}, taints: [] } },
      nodeSha256,
      archive: archiveName(kubernetesVersion, architecture()),
      agentSha256: agent.sha256,
    })
    await createGroup(bed, script)
    const pki = await ensureClusterPki(store, cluster)
    const admin = { commonName: 'admin', organizations: ['system:masters'], usages: 'client' } as const
    const { certPem: cert, keyPem: key } = await issueCertificate(pki.ca, admin)
    const server = `https://${bed.endpoint.address}:${bed.endpoint.port}`
    api = kubeApi({ server, ca: pki.ca.certPem, cert, key, timeoutMs: 5_000 })
  })
  afterAll(async () => {
    api?.close()
    await bed?.stop()
    cli.remove()
    vi.unstubAllEnvs()
  })

  /** The only node, once it is Ready. */
  const readyNode = (other?: string): Promise<string> =>
    eventually('a Ready node', 180_000, async () => {
      const { items } = await api.list<
        KubeObject & { status: { conditions: { type: string; status: string }[] } }
      >('/api/v1/nodes')
      const ready = items.filter(({ status }) =>
        status.conditions.some(({ type, status: is }) => type === 'Ready' && is === 'True'),
      )
      const name = ready[0]?.metadata?.name
      if (items.length !== 1 || !name || name === other)
        throw new Error(`${items.length} nodes, ${ready.length} Ready`)
      return name
    }).catch((error: unknown) => {
      const consoles = bed.machines().map(({ id }) => bed.consoleOf(id))
      throw new Error(`${error}\n${consoles.join('\n')}`)
    })

  test('boots from user data, creates its volumes and becomes Ready', async () => {
    const [machine] = await eventually('a machine', 60_000, async () => {
      if (bed.machines().length === 0) throw new Error('none')
      return bed.machines()
    })

    expect(await readyNode()).toBe(machine?.id)
    const calls = bed.front.calls.filter(({ service }) => service === 'ec2').map(({ action }) => action)
    expect(calls.length, calls.join(', ')).toBeLessThanOrEqual(30)
    await api.create('/api/v1/namespaces/default/configmaps', {
      apiVersion: 'v1',
      kind: 'ConfigMap',
      metadata: { name: 'before' },
    })
  })

  test('gets the add-ons of AWS, which know its instance', async () => {
    const name = bed.machines()[0]?.id ?? ''
    const path = '/apis/apps/v1/namespaces/kube-system/daemonsets'
    await eventually('the last object', 60_000, () => api.get(`${path}/aws-cloud-controller-manager`))

    // Their images are on the internet, which test machines do not reach.
    expect(await api.get(`/api/v1/nodes/${name}`)).toMatchObject({
      spec: { providerID: `aws:///${bed.zones[0]}/${name}` },
    })
    expect(await api.get('/apis/storage.k8s.io/v1/storageclasses/standard')).toMatchObject({
      provisioner: 'ebs.csi.aws.com',
    })
  })

  test('kubelet gets credentials for images in ECR', async () => {
    const registry = '123456789012.dkr.ecr.eu-west-1.amazonaws.com'
    const image = `${registry}/shop:1`
    const id = bed.machines()[0]?.id ?? ''
    const pods = '/api/v1/namespaces/default/pods'
    const spec = { nodeName: id, containers: [{ name: 'shop', image }] }
    const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'shop' }, spec }

    // The machine has no way to the registry itself.
    await eventually('the pod is accepted', 30_000, () => api.create(pods, pod))

    await eventually('the machine asks AWS', 60_000, async () =>
      expect(bed.front.calls.map(({ action }) => action)).toContain('GetAuthorizationToken'),
    )
    await api.delete(`${pods}/shop`)
    const host = await machineAccess({ dir: cli.home })(bed.region, id)
    const { stdout } = await host.run(['/opt/holdfast/registries/ecr'], { input: JSON.stringify({ image }) })
    expect(JSON.parse(stdout).auth).toEqual({
      [registry]: { username: 'AWS', password: expect.stringMatching(/./) },
    })
  })

  hostConformance('an instance', async () => ({
    host: await machineAccess({ dir: cli.home })(bed.region, bed.machines()[0]?.id ?? ''),
    folder: '/root/conformance',
  }))

  async function holdfast(...words: string[]): Promise<string> {
    let attached = ''
    const { code, out, err } = await cli.run(words, {
      probes: { agent: async () => agent },
      env: {
        HOLDFAST_STATE_STORE: `s3://${bucket}/${prefix}`,
        HOLDFAST_CACHE: resolveHome(process.env).cache,
        HOLDFAST_CLUSTER: cluster,
      },
      async attach(command, env = {}) {
        const { stdout } = await localHost().run(command, { env: env as Record<string, string> })
        attached = stdout
        return 0
      },
    })
    expect(code, `${words.join(' ')}\n${out}${err}`).toBe(0)
    return out + attached
  }

  test('operators inspect and repair it from outside its network', async () => {
    const id = bed.machines()[0]?.id ?? ''
    await createEndpoint(bed, id)

    expect(await holdfast('shell', id, 'hostname')).toBe(`${id}\n`)
    expect(await holdfast('logs', id, '--tail', '3')).toContain(id)
    expect(await holdfast('kubectl', 'get', 'nodes', '-o', 'name')).toBe(`node/${id}\n`)
    expect(await holdfast('component', 'restart', 'kube-scheduler')).toMatch(/kube-scheduler +ready/)
    expect(await holdfast('certs', 'list')).toContain('apiserver.crt')
    expect(await holdfast('load', 'image', pauseImage, '--tag', 'mine:1')).toContain('mine:1')
    expect(await holdfast('validate', 'cluster')).toContain('1 of 1 voters')
  })

  test('its backups are in the bucket, and one of them brings back what was deleted', async () => {
    const listed = async () =>
      JSON.parse(await holdfast('etcd', 'backups', '--output', 'json')) as ListedBackup[]
    await eventually('an automatic backup of both etcd clusters', 180_000, async () => {
      if ((await listed()).length < 2) throw new Error('none yet')
    })
    expect((await listed()).every(({ manual, damage }) => !manual && !damage)).toBe(true)

    await holdfast('etcd', 'backup', 'now')

    const taken = (await listed()).filter(({ manual }) => manual)
    expect(taken.map(({ etcd }) => etcd).sort()).toEqual(['events', 'main'])
    const newest = taken.find(({ etcd }) => etcd === 'main')
    const before = '/api/v1/namespaces/default/configmaps/before'
    await api.delete(before)

    await holdfast('etcd', 'restore', newest?.id ?? '', '--yes')

    await api.get(before)
  })

  test('the console’s output is there if it lets nobody in', async () => {
    const id = bed.machines()[0]?.id ?? ''
    await holdfast('shell', id, 'systemctl', 'stop', 'ssh')
    await localHost().run([
      'sh',
      '-c',
      'for s in "$1"/ssh/*; do [ ! -S "$s" ] || ssh -O exit -o ControlPath="$s" x; done',
      'sh',
      cli.home,
    ])
    expect(await holdfast('logs', id)).toContain('Kernel command line')
  })

  test('when its group ends the instance, it stops first, and the next one comes back with its volumes', async () => {
    const [first] = bed.machines()
    bed.endByGroup(first?.id ?? '')
    await eventually('the end of the first machine', 90_000, async () => {
      if (bed.machines().some(({ id }) => id === first?.id)) throw new Error(bed.consoleOf(first?.id ?? ''))
    })

    expect(await readyNode(first?.id)).not.toBe(first?.id)
    await api.get('/api/v1/namespaces/default/configmaps/before')
  })

  test.runIf(isSoak)('after it was deleted, its backups bring it back', async () => {
    await bed.call('autoscaling', 'DeleteAutoScalingGroup', {
      AutoScalingGroupName: 'master-a',
      ForceDelete: 'true',
    })
    await holdfast('delete', 'cluster', '--yes')
    expect(await store.list(`${cluster}/`)).toEqual([])

    await holdfast('restore', '--yes')

    expect(await holdfast('kubectl', 'get', 'configmap', 'before', '-o', 'name')).toBe('configmap/before\n')
  })
})

async function declare(store: StateStore, vpc: string): Promise<void> {
  const { declaration } = joinDocuments(parseDocuments(declared, 'test').documents)
  if (!declaration) throw new Error('the declaration has errors')
  declaration.cluster.spec.aws = { vpc }
  for (const group of declaration.groups)
    await store.put(keys.group(cluster, group.metadata.name), writeGroup(group))
  await store.put(keys.clusterSpec(cluster), writeCluster(declaration.cluster))
}

/** As the stack does: a launch template, and a group that keeps one instance alive. */
async function createGroup(bed: Bed, userData: string): Promise<void> {
  const own = { [tags.cluster]: cluster, [tags.group]: 'master-a', [tags.role]: 'master', [tags.seat]: 'a' }
  await bed.call('ec2', 'CreateLaunchTemplate', {
    LaunchTemplateName: 'master-a',
    'LaunchTemplateData.ImageId': 'ami-12345678',
    'LaunchTemplateData.InstanceType': 't3.medium',
    'LaunchTemplateData.UserData': Buffer.from(userData).toString('base64'),
  })
  await bed.call('autoscaling', 'CreateAutoScalingGroup', {
    AutoScalingGroupName: 'master-a',
    MinSize: '1',
    MaxSize: '1',
    DesiredCapacity: '1',
    VPCZoneIdentifier: bed.subnet,
    'LaunchTemplate.LaunchTemplateName': 'master-a',
    'LaunchTemplate.Version': '1',
    ...Object.fromEntries(
      Object.entries(own).flatMap(([name, value], index) => [
        [`Tags.member.${index + 1}.Key`, name],
        [`Tags.member.${index + 1}.Value`, value],
        [`Tags.member.${index + 1}.PropagateAtLaunch`, 'true'],
      ]),
    ),
  })
}

/** The load balancer in front of the apiserver. It and the network have the tags that the stack gives them. */
async function createEndpoint(bed: Bed, master: string): Promise<void> {
  const tag = { 'Tag.1.Key': tags.cluster, 'Tag.1.Value': cluster }
  await bed.call('ec2', 'CreateTags', { 'ResourceId.1': bed.vpc, ...tag })
  const ask = async (action: string, parameters: Record<string, string>, path: string) =>
    textAt(await bed.call('elasticloadbalancing', action, parameters), `${action}Result/${path}`)
  const balancer = await ask(
    'CreateLoadBalancer',
    {
      Name: 'api',
      Type: 'network',
      Scheme: 'internal',
      'Subnets.member.1': bed.subnet,
      'Tags.member.1.Key': tags.cluster,
      'Tags.member.1.Value': cluster,
      'Tags.member.2.Key': tags.endpoint,
      'Tags.member.2.Value': 'internal',
    },
    'LoadBalancers/member/LoadBalancerArn',
  )
  const group = { Name: 'api', Protocol: 'TCP', Port: '6443', VpcId: bed.vpc }
  const targets = await ask('CreateTargetGroup', group, 'TargetGroups/member/TargetGroupArn')
  const action = {
    'DefaultActions.member.1.Type': 'forward',
    'DefaultActions.member.1.TargetGroupArn': targets,
  }
  const listener = { LoadBalancerArn: balancer, Protocol: 'TCP', Port: '6443', ...action }
  await ask('CreateListener', listener, 'Listeners/member/ListenerArn')
  await ask('RegisterTargets', { TargetGroupArn: targets, 'Targets.member.1.Id': master }, '')
}
