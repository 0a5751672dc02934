import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Problem } from '../../../src/common/errors.ts'
import { type Home, resolveHome } from '../../../src/system/home.ts'
import { get, type Target, targetIn } from '../../e2e/support/client.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { followAt, runAt } from '../../e2e/support/operator.ts'
import { startHosts, stopHosts, type TestHost } from '../../e2e/support/ssh-hosts.ts'
import { defined, eventually } from '../../e2e/support/wait.ts'
import {
  editConfiguration,
  editManifest,
  kubectl,
  setNodeIp,
  sh,
  stateOf,
  untilRunning,
} from './administrator.ts'

/**
 * One kubeadm cluster of three nodes goes through the shapes that a conversion would damage. Each is refused, and its
 * remedy is followed. At the end, the cluster is converted with everything that the remedies left.
 */
let home: Home
let computer: string
let a: TestHost
let b: TestHost
let c: TestHost
/** A second address of the master, and the cluster's `controlPlaneEndpoint`. */
let floating: string
/** An administrator's kubeconfig with that address. */
let old: Target

beforeAll(async () => {
  const dir = await mkdtemp(join(tmpdir(), 'hf-hosts-'))
  home = { ...resolveHome({ HOLDFAST_HOME: dir }), cache: resolveHome().cache }
  computer = await mkdtemp(join(tmpdir(), 'hf-laptop-'))
  const hosts = await startHosts({ names: ['host-a', 'host-b', 'host-c'], home })
  a = defined(hosts[0], 'host-a')
  b = defined(hosts[1], 'host-b')
  c = defined(hosts[2], 'host-c')
  floating = a.address.replace(/\d+$/, '100')
  await sh(a, 'ip address add "$1/32" dev eth0', floating)
  old = targetIn(await kubeadmCluster(hosts, floating))
})

afterAll(async () => {
  if (home) await stopHosts(home)
  for (const folder of [home?.dir, computer]) if (folder) await rm(folder, { recursive: true, force: true })
})

const start = (words: string[]) => runAt(computer, words)
const convert = ['convert', 'shop', '--masters', 'host-a,host-b,host-c']
const adopt = (address: string, ...more: string[]) =>
  start([
    'adopt',
    `root@${address}`,
    '--name=shop',
    `--identity=${a.ssh.identityFile}`,
    '--accept-new-host-keys',
    ...more,
  ])

async function run(words: string[]): Promise<string> {
  const { code, said, out } = await start(words)
  expect(code, said).toBe(0)
  return out
}

async function errorsOf(words: string[]): Promise<string[]> {
  const { problems }: { problems: Problem[] } = JSON.parse(await run([...words, '--output=json']))
  return problems
    .filter(({ severity }) => severity === 'error')
    .map(({ message, remedy }) => `${message}. ${remedy}`)
}

/** The plan has exactly these errors, and `--yes` changes neither the hosts nor the declaration. */
async function expectRefusal(expected: RegExp[], words = convert): Promise<void> {
  const state = () => Promise.all([stateOf(a, [a, b, c]), run(['get', 'cluster', 'shop', '--output=yaml'])])
  const before = await state()

  expect(await errorsOf(words)).toEqual(expected.map((one) => expect.stringMatching(one)))
  const { code, said } = await start([...words, '--yes'])

  expect(code, said).toBe(2)
  expect(await state()).toEqual(before)
}

const expectCleanPlan = async () => expect(await errorsOf(convert)).toEqual([])

test('adopt records nothing if SSH reaches the master only at another address, and works through it', async () => {
  const closed = `nft 'add table ip closed; add chain ip closed in { type filter hook input priority 0; }'
nft add rule ip closed in iif != lo ip daddr "$1" tcp dport 22 reject with tcp reset`
  await sh(a, closed, a.address)

  expect(await adopt(floating)).toMatchObject({ code: 2, said: expect.stringMatching(/no master.*--jump/s) })
  expect((await start(['get', 'cluster', 'shop'])).code).not.toBe(0)

  expect(await adopt(floating, `--jump=root@${floating}`)).toMatchObject({
    code: 0,
    out: expect.stringMatching(/host-a +\S+ +master +yes/),
  })
  await sh(a, 'nft delete table ip closed')
  expect(await adopt(a.address)).toMatchObject({ code: 0 })
  await expectCleanPlan()
})

test("a master whose InternalIP is not etcd's address", async () => {
  await setNodeIp(a, floating)

  const remedy = new RegExp(`--node-ip=${a.address}`)
  expect(await adopt(a.address)).toMatchObject({ code: 2, said: expect.stringMatching(remedy) })
  await expectRefusal([remedy])

  await setNodeIp(a, a.address)
  await expectCleanPlan()
})

test("an endpoint with another port, with a host's name, or on a shared line of /etc/hosts", async () => {
  const setEndpoint = (controlPlaneEndpoint?: string) =>
    editConfiguration(a, (configuration) => ({ ...configuration, controlPlaneEndpoint }))

  await setEndpoint('lb.example.com:8443')
  await expectRefusal([/port 8443.*Remove `controlPlaneEndpoint`/])
  await setEndpoint('host-a:6443')
  await expectRefusal([/name of the host host-a/], ['update', 'cluster', 'shop'])
  await setEndpoint()
  await expectCleanPlan()

  await setEndpoint('k8s:6443')
  await sh(b, 'cp /etc/hosts /root/hosts; echo "$1 k8s nfs" >>/etc/hosts', a.address)
  await expectRefusal([/on host-b, the endpoint k8s shares a line with nfs/])
  await sh(b, `{ cat /root/hosts; printf '%s k8s\\n%s nfs\\n' "$1" "$1"; } >/etc/hosts`, a.address)
  await expectCleanPlan()
  await setEndpoint(`${floating}:6443`)
})

const encryption = { name: 'encryption-provider-config', value: '/etc/kubernetes/pki/encryption.json' }
const metrics = { name: 'listen-metrics-urls', value: 'http://0.0.0.0:2381' }
const policy = { name: 'policy', hostPath: '/etc/policy', mountPath: '/etc/policy', readOnly: true }
const flag = ({ name, value }: typeof metrics) => `--${name}=${value}`

test('manifests that were edited by hand or patched by kubeadm', async () => {
  const keys = [{ name: 'one', secret: Buffer.alloc(32, 1).toString('base64') }]
  const resources = [{ resources: ['secrets'], providers: [{ secretbox: { keys } }, { identity: {} }] }]
  const kind = { apiVersion: 'apiserver.config.k8s.io/v1', kind: 'EncryptionConfiguration' }
  await a.host.writeFile(encryption.value, JSON.stringify({ ...kind, resources }))
  await sh(a, 'mkdir /etc/policy')
  const patch = {
    spec: { containers: [{ name: 'kube-controller-manager', resources: { limits: { memory: '1Gi' } } }] },
  }
  await a.host.writeFile('/root/patches/kube-controller-manager.json', JSON.stringify(patch))
  const render = 'kubeadm init phase control-plane controller-manager --config "$1"'
  const original = await a.host.readFile('/root/kubeadm.yaml')
  await a.host.writeFile(
    '/root/patched.yaml',
    original.replace('{', '{"patches":{"directory":"/root/patches"},'),
  )
  await sh(a, render, '/root/patched.yaml')
  await editManifest(a, 'kube-scheduler', ({ containers: [main] }) => {
    main.env = [{ name: 'GOGC', value: '50' }]
  })
  await editManifest(a, 'etcd', ({ containers: [main] }) => {
    main.command = [...main.command.filter((word) => !word.includes(metrics.name)), flag(metrics)]
  })
  await editManifest(a, 'kube-apiserver', ({ containers: [main], volumes }) => {
    main.command.push(flag(encryption))
    main.volumeMounts.push({ name: 'mine', mountPath: policy.mountPath, readOnly: true })
    volumes.push({ name: 'mine', hostPath: { path: policy.hostPath } })
  })
  await untilRunning(a, { etcd: flag(metrics), 'kube-apiserver': flag(encryption) })
  await kubectl(a, 'create', 'secret', 'generic', 'word', '--from-literal=word=rumpelstiltskin')

  await expectRefusal([
    /etcd\.yaml on host-a.*0\.0\.0\.0:2381.*etcd\.local\.extraArgs/,
    /kube-apiserver\.yaml.*--encryption-provider-config.*\/etc\/policy.*apiServer\.extraArgs.*apiServer\.extraVolumes/,
    /kube-controller-manager\.yaml.*resources.*undo/,
    /kube-scheduler\.yaml.*GOGC.*scheduler\.extraEnvs/,
  ])

  await sh(a, render, '/root/kubeadm.yaml')
  await editConfiguration(a, (configuration) => ({
    ...configuration,
    etcd: { local: { ...configuration.etcd?.local, extraArgs: [metrics] } },
    apiServer: { extraArgs: [encryption], extraVolumes: [policy] },
    scheduler: { extraEnvs: [{ name: 'GOGC', value: '50' }] },
  }))
  expect((await errorsOf(convert)).filter((error) => error.includes('.yaml'))).toEqual([])
})

test('files that would not be copied, and copies that meet other files', async () => {
  await a.host.writeFile('/etc/policy/rules', 'of the cluster')
  await c.host.writeFile('/etc/policy/rules', 'of host-c')

  await expectRefusal([
    /on host-b: \S+encryption\.json/,
    /on host-c: \S+encryption\.json/,
    /on host-c: \/etc\/policy\/rules/,
  ])

  for (const { host } of [b, c])
    await host.writeFile(encryption.value, await a.host.readFile(encryption.value))
  await sh(c, 'mv /etc/policy/rules /root')
  await expectCleanPlan()
})

test("a volume with the master's identity, and a flag with its address", async () => {
  const all = { name: 'all', hostPath: '/etc/kubernetes/', mountPath: '/all' }
  const own = { name: 'advertise-address', value: a.address }
  const setApiserver = (extraArgs: object[], extraVolumes: object[]) =>
    editConfiguration(a, (configuration) => ({ ...configuration, apiServer: { extraArgs, extraVolumes } }))
  await setApiserver([encryption, own], [policy, all])

  await expectRefusal([
    /--advertise-address.*suits one master/,
    /lacks the volume \/all/,
    /its own \S+kubelet\.conf/,
  ])

  await setApiserver([encryption], [policy])
  await expectCleanPlan()
})

const role = 'node-role.kubernetes.io/control-plane'
const tainted = async () =>
  (await kubectl(a, 'get', 'nodes', `--output=jsonpath={.items[*].spec.taints[?(@.key=="${role}")].effect}`))
    .split(' ')
    .filter(Boolean).length

test('all three nodes become masters although the command is killed; old names, Secrets and pods work', async () => {
  const killed = await followAt(computer, [...convert, '--yes'], (line, kill) => {
    if (line.includes('host-c copies the data')) kill()
  })
  expect(killed.code, killed.said).toBeNull()

  await run([...convert, '--yes'])

  await get(old, '/api/v1/namespaces/default/secrets/word')
  for (const master of [a, b, c])
    for (const name of [floating, 'host-a']) {
      const ownApiserver = ['--server=https://127.0.0.1:6443', `--tls-server-name=${name}`]
      const word = await kubectl(
        master,
        ...ownApiserver,
        'get',
        'secret',
        'word',
        '--output=jsonpath={.data.word}',
      )
      expect(Buffer.from(word, 'base64').toString()).toBe('rumpelstiltskin')
    }
  expect(await c.host.readFile('/etc/policy/rules')).toBe('of the cluster')
  expect(await tainted()).toBe(1)
  await kubectl(a, 'run', 'web', '--image=registry.k8s.io/pause:3.10.2')
  await kubectl(a, 'wait', 'pod/web', '--for=condition=PodScheduled', '--timeout=90s')
  expect(JSON.parse(await run([...convert, '--output=json'])).steps).toEqual([])
})

test('an edited manifest prevents neither validation nor the way back to one master', async () => {
  await editManifest(a, 'kube-scheduler', ({ containers: [main] }) => {
    main.command.push('--v=1')
  })

  await run(['validate', 'cluster', 'shop'])
  await run(['convert', 'shop', '--masters=host-a', '--yes'])

  expect(await errorsOf(convert)).toContainEqual(expect.stringMatching(/kube-scheduler\.yaml.*--v=1/))
  await editManifest(a, 'kube-scheduler', ({ containers: [main] }) => {
    main.command.pop()
  })
})

test('a master without the taint is converted, and keeps its manifests', async () => {
  await kubectl(a, 'taint', 'node', 'host-a', `${role}-`)
  for (const { host } of [b, c])
    await host.writeFile(encryption.value, await a.host.readFile(encryption.value))
  const manifests = () => sh(a, 'sha256sum /etc/kubernetes/manifests/*')
  const before = await manifests()

  await run([...convert, '--yes'])

  expect(await tainted()).toBe(0)
  expect(await manifests()).toBe(before)
  await eventually('the old kubeconfig works', 20_000, () =>
    get(old, '/api/v1/namespaces/default/secrets/word'),
  )
})
