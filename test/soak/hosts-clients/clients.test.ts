import { beforeAll, expect, test } from 'vitest'
import { addressIn } from '../../../src/control-plane/kubeadm/host/hosts-file.ts'
import { editManifest, kubectl, sh, stateOf, untilRunning } from '../../e2e/support/administrator.ts'
import { ensure, get, type Target, targetIn } from '../../e2e/support/client.ts'
import { convertTo, expectOnlyDataLeft, hostBed, watchForOutage } from '../../e2e/support/host-bed.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { eventually } from '../../e2e/support/wait.ts'

/** A kubeadm cluster with an audit log, and pods that reach the API as Cilium and kube-router do. */
const bed = hostBed('abc')
const { start, run, host } = bed
const endpoint = 'api.shop.internal'
const auditLog = '/var/log/kubernetes/audit.log'
const system = '--namespace=kube-system'
const image = 'registry.k8s.io/pause:3.10.2'
let old: Target

const daemonSet = (name: string, container: object, volumes: object[] = []) =>
  ensure(old, '/apis/apps/v1/namespaces/kube-system/daemonsets', {
    metadata: { name },
    spec: {
      selector: { matchLabels: { app: name } },
      updateStrategy: { rollingUpdate: { maxUnavailable: 3 } },
      template: {
        metadata: { labels: { app: name } },
        spec: {
          hostNetwork: true,
          tolerations: [{ operator: 'Exists' }],
          containers: [{ name, image, ...container }],
          volumes,
        },
      },
    },
  })

const rolledOut = (name: string) => kubectl(host('a'), 'rollout', 'status', system, `daemonset/${name}`)

const podsOf = async (name: string): Promise<string[]> =>
  (await get(old, `/api/v1/namespaces/kube-system/pods?labelSelector=app%3D${name}`)).items
    .filter(({ metadata }) => !metadata.deletionTimestamp)
    .map(({ metadata }) => metadata.uid)
    .sort()

beforeAll(async () => {
  await sh(host('a'), 'ip address add "$1/32" dev eth0', bed.address(90))
  old = targetIn(await kubeadmCluster(bed.hosts, { endpoint: bed.address(90) }))
  const policy = '/etc/kubernetes/pki/audit.yaml'
  const rules = 'rules: [{level: Metadata, resources: [{resources: [namespaces]}]}]'
  await host('a').host.writeFile(policy, `apiVersion: audit.k8s.io/v1\nkind: Policy\n${rules}`)
  await sh(host('a'), 'mkdir -p /var/log/kubernetes')
  await editManifest(host('a'), 'kube-apiserver', ({ containers: [main], volumes }) => {
    main.command.push(`--audit-log-path=${auditLog}`, `--audit-policy-file=${policy}`)
    main.volumeMounts.push({ name: 'audit', mountPath: auditLog })
    volumes.push({ name: 'audit', hostPath: { path: auditLog, type: 'FileOrCreate' } })
  })
  await untilRunning(host('a'), { 'kube-apiserver': `--audit-log-path=${auditLog}` })
  const data = { KUBERNETES_SERVICE_HOST: host('a').address }
  await ensure(old, '/api/v1/namespaces/kube-system/configmaps', { metadata: { name: 'api' }, data })
  await daemonSet('network', { envFrom: [{ configMapRef: { name: 'api' } }] })
  await daemonSet('router', { volumeMounts: [{ name: 'config', mountPath: '/config' }] }, [
    { name: 'config', configMap: { name: 'kube-proxy' } },
  ])
  await Promise.all([rolledOut('network'), rolledOut('router'), run(bed.adoption())])
})

const etcdFlags = (letter: string) => sh(host(letter), 'cat /proc/$(pgrep -x etcd)/cmdline')

test('new masters write an audit log, the first cannot found etcd, and all of that is undone', async () => {
  const [before, routers] = [await stateOf(host('a'), bed.hosts), await podsOf('router')]
  const expectNoOutage = await watchForOutage(old)

  const { code, said } = await start(convertTo('abc'))

  expect(code, said).toBe(0)
  await sh(host('c'), '[ -s "$1" ]', auditLog)
  expect(await etcdFlags('a')).toContain('--initial-cluster-state=existing')
  expect((await podsOf('router')).filter((uid) => routers.includes(uid))).toEqual([])

  await run(['host', 'convert', 'shop', '--undo', '--yes'])

  await expectNoOutage()
  expect(await stateOf(host('a'), bed.hosts)).toEqual(before)
  // A former master keeps its log only in encrypted form.
  await sh(host('c'), '[ -s "$1.zst.age" ]; [ ! -s "$1" ]', auditLog)
})

test('a single master gets the guard too', async () => {
  await run(convertTo('a'))

  expect(await etcdFlags('a')).toContain('--initial-cluster-state=existing')
  await run(['validate', 'cluster', 'shop', '--quick', '--wait=2m'])
})

test('if its data vanishes while kubelet runs, the first master founds nothing and joins again', async () => {
  await run(convertTo('abc'))

  await sh(host('a'), 'mv /var/lib/etcd /var/lib/not-mounted; kill -KILL $(pgrep -x etcd)')

  await eventually('etcd refuses to start', 90_000, () =>
    sh(host('a'), 'grep -q "cannot fetch cluster info" /var/log/pods/kube-system_etcd*/etcd/*.log'),
  )
  expect((await start(['validate', 'cluster', 'shop', '--quick'])).said).toContain('host-a lost its data')
  await run(['update', 'cluster', 'shop', '--yes'])
  await run(['validate', 'cluster', 'shop', '--quick', '--wait=2m'])
})

test('a master stays while pods use its address or its files', async () => {
  const vip = '/etc/kubernetes/manifests/vip.yaml'
  const spec = {
    hostNetwork: true,
    containers: [{ name: 'vip', image, volumeMounts: [{ name: 'admin', mountPath: '/admin.conf' }] }],
    volumes: [{ name: 'admin', hostPath: { path: '/etc/kubernetes/admin.conf' } }],
  }
  await host('a').host.writeFile(
    vip,
    JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'vip' }, spec }),
  )
  const refused = await start(convertTo('b'))
  await sh(host('a'), 'rm "$1"', vip)
  const patch = JSON.stringify({ data: { KUBERNETES_SERVICE_HOST: endpoint } })
  await kubectl(host('a'), 'patch', system, 'configmap', 'api', `--patch=${patch}`)
  const notRestarted = await start(convertTo('b'))

  expect([refused.code, notRestarted.code]).toEqual([2, 2])
  expect(refused.said).toMatch(/kube-system\/network.*ConfigMap api/)
  expect(refused.said).toContain(vip)
  expect(notRestarted.said).toContain('of its running pods')
})

test("pods that use the endpoint's name follow a retirement and a new load balancer without a restart", async () => {
  await kubectl(host('a'), 'rollout', 'restart', system, 'daemonset/network')
  await rolledOut('network')
  const pods = await podsOf('network')
  old = { ...old, server: `https://${host('b').address}:6443` }

  await run([...convertTo('b'), `--balancer=vip=${bed.address(100)}`])

  expect(await podsOf('network')).toEqual(pods)
  // The log of its second time as a master has a timestamp in its name.
  await sh(host('c'), '[ -s "$1".[0-9]*.zst.age ]; [ ! -s "$1" ]', auditLog)
  for (const letter of 'ac') {
    const script = 'cat "$(dirname "$(grep -lsz "=$1" /proc/[0-9]*/environ | head -1)")/root/etc/hosts"'
    expect(addressIn(await sh(host(letter), script, endpoint), endpoint)).toBe(bed.address(100))
  }
  await get({ ...old, server: `https://${bed.address(100)}:6443`, servername: endpoint }, '/version')
})

test("a former master that is reset keeps only etcd's old data and backups", async () => {
  await run(['host', 'reset', 'host-a', '--yes'])

  await expectOnlyDataLeft(host('a'))
})
