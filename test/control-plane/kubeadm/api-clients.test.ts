import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { localHost } from '../../../src/base/exec/local.ts'
import { nameInPods } from '../../../src/control-plane/kubeadm/agent/node/endpoint.ts'
import { podNetworkEndpoint } from '../../../src/control-plane/kubeadm/checks/pod-network.ts'
import { addressIn } from '../../../src/control-plane/kubeadm/host/hosts-file.ts'
import { withRunningSettings } from '../../../src/control-plane/kubeadm/observe/api-clients.ts'
import { changeOf, clientProblems } from '../../../src/control-plane/kubeadm/preflight/api-clients.ts'
import { refusals } from '../../../src/control-plane/kubeadm/preflight/cluster.ts'
import { restartDaemonSetPods } from '../../../src/control-plane/restart-daemonsets.ts'
import { apiRoute, certificateNames } from '../../../src/core/plan/api-route.ts'
import { planConversion } from '../../../src/core/plan/convert.ts'
import { masterLabel } from '../../../src/kube/kubeadm/nodes.ts'
import { master, type Shape, said, seenWith } from './seen.ts'

const name = 'api.shop.internal'
const uid = '0a1b2c3d-0000-4000-8000-0123456789ab'
const variable = (value: string) => ({ env: [{ name: 'KUBERNETES_SERVICE_HOST', value }] })

/** A pod of the DaemonSet `agent` on the worker `d`. */
const pod = (container: object, spec: object = {}) => ({
  metadata: {
    namespace: 'kube-system',
    name: 'agent-x',
    uid,
    ownerReferences: [{ kind: 'DaemonSet', name: 'agent' }],
  },
  spec: { nodeName: 'd', hostNetwork: true, containers: [container], ...spec },
  status: { phase: 'Running', hostIP: '10.0.0.4' },
})

const staticPod = (component: string, nodeName: string, flag: string) => ({
  ...pod({ command: [component, flag] }, { nodeName }),
  metadata: {
    namespace: 'kube-system',
    name: `${component}-${nodeName}`,
    ownerReferences: [{ kind: 'Node', name: nodeName }],
  },
})

interface World extends Pick<Shape, 'nodes' | 'facts'> {
  /** By the end of their path. */
  objects: Record<string, object>
  /** What a host prints, by a text in its command. */
  outputs?: Record<string, string>
  balancer?: object
}

function accessTo({ objects, outputs = {} }: World) {
  const at = (path: string) => Object.entries(objects).find(([end]) => path.endsWith(end))?.[1]
  const run = async (words: string[]) => ({
    stdout: Object.entries(outputs).find(([text]) => words.join(' ').includes(text))?.[1] ?? '',
  })
  return {
    hostOf: (host: string) => ({ name: host, run }),
    api: async () => ({
      each: async (path, use) => [at(path) ?? []].flat().forEach(use),
      tryGet: async (path) => at(path),
    }),
  }
}

/** With the masters `a`, `b` and `c`. */
function converted({ nodes: changes = {}, facts, balancer }: World) {
  const masters = [...'abc']
  const nodes = Object.fromEntries(masters.map((one) => [one, { ...master, isGuarded: true }]))
  const observed = seenWith({ nodes, facts, usingOldAddress: [] })
  const names = [...certificateNames(observed, masters, balancer), 'k8s.example.com']
  const routed = observed.nodes.map((node) => {
    const { address, ...route } = apiRoute(node, observed.nodes, masters, balancer)
    return { ...node, ...route, endpointAddress: address, certificateNames: names, ...changes[node.name] }
  })
  return { ...observed, nodes: routed }
}

async function converting(world: World, masters: string, balancer?: object): Promise<string> {
  const observed = converted(world)
  const hosts = observed.nodes.map((node) => ({
    ...node,
    role: masters.includes(node.name) ? 'master' : 'node',
  }))
  const steps = planConversion(observed, [...masters], balancer)
  return said(await refusals(accessTo(world), { spec: { hosts, balancer } }, observed, steps))
}

const secret = (data: Record<string, string>) => ({
  kind: 'Secret',
  data: Object.fromEntries(Object.entries(data).map(([key, text]) => [key, btoa(text)])),
})
const referring = (valueFrom: object) => ({ env: [{ name: 'KUBERNETES_SERVICE_HOST', valueFrom }] })
const first = '10.0.0.1'

describe('a master stays while a workload reaches the API only there', () => {
  const template = { template: pod(variable(first), { nodeName: undefined }) }
  const metadata = { namespace: 'kube-system', name: 'agent' }

  test.each<[string, World['objects'], Omit<World, 'objects'>?]>([
    ['in a variable', { pods: pod(variable(first)) }],
    ["by the node's name", { pods: pod(variable('a')) }],
    ['in an init container', { pods: pod({}, { initContainers: [variable(first)] }) }],
    [
      'through an entry of a ConfigMap',
      {
        pods: pod(referring({ configMapKeyRef: { name: 'm', key: 'k' } })),
        'configmaps/m': { data: { k: first } },
      },
    ],
    [
      'through an entry of a Secret',
      { pods: pod(referring({ secretKeyRef: { name: 's', key: 'k' } })), 'secrets/s': secret({ k: first }) },
    ],
    [
      'through a whole ConfigMap with a prefix',
      {
        pods: pod({ envFrom: [{ prefix: 'KUBERNETES_', configMapRef: { name: 'm' } }] }),
        'configmaps/m': { data: { SERVICE_HOST: first } },
      },
    ],
    [
      'in an argument',
      { pods: pod({ env: [{ name: 'H', value: first }], args: ['--server=https://$(H):6443'] }) },
    ],
    [
      'in a projected kubeconfig',
      {
        pods: pod({}, { volumes: [{ name: 'v', projected: { sources: [{ secret: { name: 's' } }] } }] }),
        'secrets/s': secret({ config: `token: hunter2\n    server: https://${first}:6443` }),
      },
    ],
    [
      'through a host alias',
      { pods: pod(variable('kubernetes'), { hostAliases: [{ ip: first, hostnames: ['kubernetes'] }] }) },
    ],
    ['in a StatefulSet without pods', { statefulsets: { metadata, spec: template } }],
    ['in a CronJob', { cronjobs: { metadata, spec: { jobTemplate: { spec: template } } } }],
    [
      'at its second address',
      { pods: pod(variable('10.9.0.1')) },
      { facts: { a: { networks: ['10.9.0.1/32'] } } },
    ],
    [
      'by a name in DNS',
      { pods: pod(variable('k8s.example.com'), { hostNetwork: false }) },
      { outputs: { '--service=dns': `${first} STREAM k8s.example.com` } },
    ],
    [
      'because its pods have not restarted since their ConfigMap changed',
      { pods: pod(variable(name)) },
      {
        outputs: {
          environ: `/proc/7/environ:KUBERNETES_SERVICE_HOST=${first}\n/proc/7/cgroup:0::/kubepods-pod${uid.replaceAll('-', '_')}.slice/x`,
        },
      },
    ],
  ])('%s', async (_, objects, more) => {
    const refused = await converting({ objects, ...more }, 'b')

    expect(refused).toMatch(/^error kube-system\/agent: .* but a will no longer be a master[^\n]*$/)
    expect(refused).not.toContain('hunter2')
    expect(await converting({ objects, ...more }, 'a')).toBe('')
  })

  test.each<[string, object, Omit<World, 'objects'>?]>([
    ["uses the endpoint's name", pod(variable(name))],
    ['has other masters to try', pod({ args: [`--servers=${first}:6443,10.0.0.2:6443`] })],
    [
      'uses the host for something else',
      pod({ env: [{ name: 'NFS_HOST', value: first }], args: [`${first}:9100`] }),
    ],
    ['has ended', { ...pod(variable(first)), status: { phase: 'Succeeded' } }],
    ['only runs on masters', pod(variable(first), { nodeName: 'a', nodeSelector: { [masterLabel]: '' } })],
    [
      'is an apiserver that names it as the issuer of tokens',
      staticPod('kube-apiserver', 'b', `--service-account-issuer=https://${first}:6443`),
    ],
    ['ends with its control plane', staticPod('kube-scheduler', 'a', `--master=https://${first}:6443`)],
    [
      'uses an address that IPVS gives every node',
      pod(variable('10.96.0.1')),
      { facts: { a: { networks: ['10.96.0.1/32'] }, d: { networks: ['10.96.0.1/32'] } } },
    ],
  ])('but not for a pod that %s', async (_, pods, more) => {
    expect(await converting({ objects: { pods }, ...more }, 'b')).toBe('')
  })

  test('also the scheduler of a master that stays', async () => {
    const pods = staticPod('kube-scheduler', 'b', `--master=https://${first}:6443`)

    expect(await converting({ objects: { pods } }, 'b')).toMatch(/^error kube-system\/kube-scheduler-b: /)
  })

  test('also a pod that avoids masters', async () => {
    const matchExpressions = [{ key: masterLabel, operator: 'DoesNotExist' }]
    const required = { nodeSelectorTerms: [{ matchExpressions }] }
    const affinity = { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: required } }
    const world = { objects: { pods: pod(variable('127.0.0.1'), { affinity }) } }

    expect(await converting(world, 'abc', { kind: 'vip', address: '10.0.0.100' })).toMatch(/^error /)
  })

  test('unless it is dead, because the repair must not wait', async () => {
    const world = { objects: { pods: pod(variable(first)) }, nodes: { a: { unreachable: 'off' } } }

    expect(await converting(world, 'b')).toMatch(/^warning kube-system\/agent: [^\n]*$/)
  })

  test('or while that is unknown', async () => {
    const access = { ...accessTo({ objects: {} }), api: () => Promise.reject(new Error('forbidden')) }
    const change = { masters: ['b'], shared: undefined, balanced: [] }

    expect(said(await clientProblems(access, converted({ objects: {} }), change))).toMatch(
      /^error.*forbidden/,
    )
  })
})

describe('a load balancer stays while a workload names its address', () => {
  const vip = { kind: 'vip', address: '10.0.0.100' }

  test('a shared one', async () => {
    const world = { objects: { pods: pod(variable(vip.address)) }, balancer: vip }

    expect(await converting(world, 'abc')).toMatch(/^error.*that load balancer will be removed/)
    expect(await converting(world, 'b', vip)).toBe('')
  })

  test('that of its own node', async () => {
    const world = { objects: { pods: pod(variable('127.0.0.1')) } }

    expect(await converting(world, 'abc', vip)).toMatch(/^error.*nothing will listen there on d/)
    expect(await converting(world, 'b')).toBe('')
  })
})

describe('when kubeconfigs change', () => {
  const judge = async (pods: object, kubeconfigs: string, masters = 'abc') => {
    const world = { objects: { pods } }
    const change = { masters: [...masters], shared: undefined, balanced: [], kubeconfigs, grows: true }
    return said(await clientProblems(accessTo(world), converted(world), change))
  }
  const ofKubeProxy = { volumes: [{ name: 'v', configMap: { name: 'kube-proxy' } }] }

  test('a client of one master gets a warning', async () => {
    expect(await judge(pod(variable(first)), 'endpoint')).toMatch(/^warning.*still depends/)
  })

  test("undoing is refused while a workload uses Holdfast's name", async () => {
    expect(await judge(pod(variable(name)), 'former', 'a')).toMatch(/^error.*that name will be removed/)
  })

  test('a pod that borrows one must be able to resolve the new name', async () => {
    const ofKubelet = pod(
      { args: ['--kubeconfig=/host/kubelet.conf'], volumeMounts: [{ name: 'v', mountPath: '/host' }] },
      { hostNetwork: false, volumes: [{ name: 'v', hostPath: { path: '/etc/kubernetes' } }] },
    )

    expect(await judge(ofKubelet, 'endpoint')).toMatch(/^error.*only hostNetwork pods/)
    expect(await judge(pod({}, ofKubeProxy), 'endpoint')).toMatch(/^warning.*its pods will restart/)
  })

  test('its DaemonSet restarts node by node', async () => {
    const on = (nodeName: string, id: string, spec: object = ofKubeProxy) => {
      const { metadata, ...rest } = pod({}, { nodeName, ...spec })
      const status = { conditions: [{ type: 'Ready', status: 'True' }] }
      return { ...rest, metadata: { ...metadata, name: id, uid: id }, status }
    }
    const calls: string[] = []
    const api = {
      each: async (_, use) => [on('c', 'one'), on('d', 'two'), on('d', 'other', {})].forEach(use),
      delete: async (path: string) => void calls.push(`delete ${path.split('/').at(-1)}`),
      list: async (path: string) => ({
        items: calls.push(`ask ${path.at(-1)}`) === 2 ? [] : [on('', 'new')],
      }),
    }

    await restartDaemonSetPods(api, seenWith().nodes, () => {})

    expect(calls).toEqual(['delete one', 'ask c', 'ask c', 'delete two', 'ask d'])
  })
})

describe('a master stays while another static pod mounts its files', () => {
  function retiring(path: string, masters: string): Promise<string> {
    const volumes = [{ name: 'v', hostPath: { path } }]
    const text = JSON.stringify(pod({ volumeMounts: [{ name: 'v', mountPath: '/v' }] }, { volumes }))
    const outputs = { 'kube-vip.json': `/etc/kubernetes/manifests/kube-vip.json ${btoa(text)}` }
    const facts = { a: { files: ['manifests/kube-vip.json'], copied: ['/srv/kms.yaml'] } }
    return converting({ objects: {}, outputs, facts }, masters)
  }

  test.each([
    '/etc/kubernetes/admin.conf',
    '/etc/kubernetes/super-admin.conf',
    '/etc/kubernetes/pki',
    '/srv/kms.yaml',
  ])('such as %s', async (path) => {
    expect(await retiring(path, 'b')).toMatch(
      `error nodes.a: the static pod /etc/kubernetes/manifests/kube-vip.json`,
    )
    expect(await retiring(path, 'a')).toBe('')
  })

  test.each(['/', '/etc/kubernetes/pki/ca.crt', '/etc/kubernetes/kubelet.conf'])(
    'but not %s',
    async (path) => {
      expect(await retiring(path, 'b')).toBe('')
    },
  )
})

function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'hf-pods-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return folder
}

test("a kubeconfig on the node's disk is read there", async () => {
  const path = join(newFolder(), 'kubeconfig')
  writeFileSync(path, `    server: https://${first}:6443\n    token: hunter2\n`)
  const volumes = [{ name: 'v', hostPath: { path } }]
  const client = { pod: pod({ volumeMounts: [{ name: 'v', mountPath: '/k' }] }, { volumes }), settings: [] }

  const [{ settings }] = await withRunningSettings(localHost(), [client], 6443)

  expect(settings).toEqual([{ where: `the host's file ${path}`, hosts: [first] }])
})

test("running pods on the host's network follow the endpoint's name; others and host aliases stay", async () => {
  const folder = newFolder()
  const aliases = `\n# Entries added by HostAliases.\n10.7.7.7\tkubernetes\t${name}\n`
  const texts = {
    host: `# Kubernetes-managed hosts file (host network).\n127.0.0.1 localhost\n127.0.0.1 ${name}\n${aliases}`,
    other: '# Kubernetes-managed hosts file.\n127.0.0.1 localhost\n',
  }
  const fileOf = (one: string) => join(folder, one, 'etc-hosts')
  for (const one of ['host', 'other', 'starting']) mkdirSync(join(folder, one))
  for (const [one, text] of Object.entries(texts)) writeFileSync(fileOf(one), text)
  const mounted = statSync(fileOf('host')).ino

  await nameInPods(folder, name, '10.0.0.100')

  expect(addressIn(readFileSync(fileOf('host'), 'utf8'), name)).toBe('10.0.0.100')
  expect(statSync(fileOf('host')).ino).toBe(mounted)
  expect(readFileSync(fileOf('other'), 'utf8')).toBe(texts.other)
  await nameInPods(folder, name, undefined)
  expect(readFileSync(fileOf('host'), 'utf8')).toBe(texts.host.replace(`127.0.0.1 ${name}\n`, ''))
})

describe('a pod network that depends on one host', () => {
  const volumes = [
    { name: 'cni', hostPath: { path: '/etc/cni/net.d' } },
    { name: 'own', hostPath: { path: '/var/lib/kube-router/kubeconfig' } },
  ]
  function network(owner: string, container: object, outputs = {}): World {
    const pods = pod(container, { volumes })
    pods.metadata.ownerReferences[0].name = owner
    return { objects: { pods }, outputs }
  }
  const cilium = (host: string, outputs = {}) => network('cilium', variable(host), outputs)

  /** What `validate` says, and what adding a spare says. */
  async function warnings(world: World, existing?: object): Promise<string[]> {
    const observed = converted(world)
    observed.endpoint = { ...observed.endpoint, existing }
    const change = changeOf(observed, [...'abc'], undefined, [{ action: 'prepare-spares', nodes: ['d'] }])
    const checked = await podNetworkEndpoint(accessTo(world), observed, { spec: {} })
    return [checked?.reason ?? '', said(await clientProblems(accessTo(world), observed, change))]
  }
  const both = (text: string) => Array(2).fill(expect.stringContaining(text))

  test.each<[string, World, string]>([
    ['Cilium', cilium(first), `k8sServiceHost=${name},k8sServicePort=6443`],
    [
      'its version',
      network('cilium', { ...variable(first), image: 'quay.io/cilium/cilium:v1.19.1@sha256:0' }),
      '--version 1.19.1 ',
    ],
    [
      "its Envoy, whose version is not the chart's",
      network('cilium-envoy', variable(first)),
      'which it shares',
    ],
    ['by a DNS name', cilium('k8s.example.com', { getent: `${first} STREAM` }), 'k8sServiceHost'],
    ['Calico', network('calico-node', variable('b')), `kubernetesServiceEndpoint.host=${name}`],
    [
      "kube-router, with a host's kubeconfig",
      network(
        'kube-router',
        { volumeMounts: [{ name: 'own', mountPath: '/kubeconfig' }] },
        { grep: `/var/lib/kube-router/kubeconfig: server: https://${first}:6443` },
      ),
      `https://${name}:6443`,
    ],
  ])('is reported: %s', async (_, world, remedy) => {
    expect(await warnings(world)).toEqual(both(remedy))
  })

  test.each([name, '127.0.0.1', '10.0.0.4', '10.0.0.100'])('is not reported for %s', async (host) => {
    expect(await warnings(cilium(host))).toEqual(['', ''])
  })

  test.each([
    ['v3.31.2', 'vip=ADDRESS'],
    ['v3.32.1', `host=${name}`],
  ])('Calico %s is sent to %s', async (tag, remedy) => {
    const container = { ...variable('b'), image: `quay.io/calico/node:${tag}` }

    expect(await warnings(network('calico-node', container))).toEqual(both(remedy))
  })

  test("is reported if its controller uses the endpoint's name from the pod network", async () => {
    const world = network('calico-kube-controllers', variable(name))
    world.objects.pods.metadata.name = 'calico-kube-controllers-x'
    world.objects.pods.spec.hostNetwork = false

    expect((await warnings(world))[0]).toContain('can resolve')
  })

  test('is still reported after that master was replaced', async () => {
    const [checked] = await warnings({
      ...cilium(first),
      nodes: { a: { member: undefined, unreachable: 'down' } },
    })

    expect(checked).toContain('depends on a')
  })

  test("is pointed at the cluster's own endpoint, if it keeps one", async () => {
    const existing = { host: 'k8s.example.com', port: 8443 }

    expect(await warnings(cilium(first), existing)).toEqual(
      both('k8sServiceHost=k8s.example.com,k8sServicePort=8443'),
    )
    expect(await warnings(cilium(existing.host, { getent: first }), existing)).toEqual(['', ''])
  })

  test('is not reported while the cluster has only one master', async () => {
    expect(await podNetworkEndpoint(accessTo(cilium(first)), seenWith({}), { spec: {} })).toBeUndefined()
  })
})
