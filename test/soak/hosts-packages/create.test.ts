import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { resolveAssets } from '../../../src/assets/resolve.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { silent } from '../../../src/base/events.ts'
import { bridgeFilter, podNetworkSettings } from '../../../src/kube/network/cni.ts'
import { kubectl, sh } from '../../e2e/support/administrator.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { importImages, packagedBed, workerImages } from './packaged-hosts.ts'

const { bed, install } = packagedBed('ab')
const { host, run, start } = bed
const podCidr = '10.244.0.0/16'
let create: string[]

beforeAll(async () => {
  const kubernetesVersion = kubernetes.defaultVersion
  const { binDir, imagesDir } = await resolveAssets({
    kubernetesVersion,
    cache: bed.home.cache,
    report: silent,
  })
  await install({ [kubernetesVersion]: binDir })
  await Promise.all([importImages(host('a'), imagesDir), importImages(host('b'), imagesDir, workerImages)])
  const hosts = bed.hosts.map(({ name, ssh }, at) => ({
    name,
    role: at ? 'node' : 'master',
    ...ssh,
    user: 'admin',
  }))
  const cluster = {
    apiVersion: 'holdfast.dev/v1',
    kind: 'Cluster',
    metadata: { name: 'farm' },
    spec: { cloud: 'hosts', hosts, networking: { podCidr } },
  }
  await writeFile(join(bed.computer, 'farm.yaml'), JSON.stringify(cluster))
  create = ['create', '-f', join(bed.computer, 'farm.yaml'), '--accept-new-host-keys']
})

const files = () =>
  Promise.all(bed.hosts.map((one) => sh(one, 'find /etc /opt /tmp /var/lib/kubelet | sort')))

test('hosts on which kubelet could not run pods are refused, and nothing changes', async () => {
  const config = '/etc/containerd/config.toml'
  const options = '[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]'
  await Promise.all(bed.hosts.map((one) => sh(one, `cp ${config} /root/config.toml`)))
  // Docker's package of containerd comes like this.
  await sh(
    host('a'),
    `echo 'disabled_plugins = ["cri"]' >${config}; systemctl restart containerd; mkdir -p /var/lib/etcd/member`,
  )
  await sh(
    host('b'),
    `printf '%s\\nSystemdCgroup = false\\n' "$1" >>${config}
mv /usr/lib/cni /usr/lib/cni.away; systemctl disable --quiet kubelet; iptables -P FORWARD DROP`,
    options,
  )
  const before = await files()

  const { code, said } = await start([...create, '--yes'])

  console.log(said)
  expect.soft(code).toBe(2)
  for (const text of [
    /check CRI failed on host-a/,
    /host-a has data from another cluster/,
    /containerd on host-b uses the \w+ cgroup driver, but/,
    /containerd runtime on host-b has no type/,
    /host-b looks for CNI plugins in \/usr\/lib\/cni/,
    /kubelet on host-b is not enabled at boot/,
    /host-b drops forwarded packets/,
    /not registry.k8s.io\/pause:3.6/,
  ])
    expect.soft(said).toMatch(text)
  expect.soft(await files()).toEqual(before)
  await sh(host('a'), `cp /root/config.toml ${config}; systemctl restart containerd; rm -r /var/lib/etcd`)
  await sh(
    host('b'),
    `cp /root/config.toml ${config}; mv /usr/lib/cni.away /usr/lib/cni; systemctl enable --quiet kubelet
iptables -A FORWARD -s "$1" -j ACCEPT; iptables -A FORWARD -d "$1" -j ACCEPT`,
    podCidr,
  )
})

test('a cluster is created although the kernel neither forwards nor filters, and its pods start', async () => {
  for (const one of bed.hosts)
    await sh(
      one,
      `ctr --namespace=k8s.io images tag $(ctr --namespace=k8s.io images list --quiet | grep /pause:) registry.k8s.io/pause:3.6
echo 0 | tee "$@"`,
      ...podNetworkSettings,
    )

  bed.computer = await bed.newFolder()
  console.log(await run(create))
  await run(['update', 'cluster', 'farm', '--yes'])

  expect(await run(['validate', 'cluster', 'farm', '--wait=2m'])).toContain('Cluster farm is ready')
  await kubectl(
    host('a'),
    '--namespace=kube-system',
    'rollout',
    'status',
    'deployment/coredns',
    '--timeout=100s',
  )
  for (const one of bed.hosts) expect(await sh(one, 'cat "$@"', ...podNetworkSettings)).toBe('1\n1\n')
})

test('`validate` fails while bridged packets are not filtered, and the agent corrects that', async () => {
  await sh(host('b'), `systemctl stop holdfast-agent; echo 0 >${bridgeFilter}`)

  const { code, said } = await start(['validate', 'cluster', 'farm', '--quick'])

  expect([code, said]).toEqual([
    3,
    expect.stringContaining('br_netfilter is disabled or not loaded on host-b'),
  ])
  await sh(host('b'), 'systemctl start holdfast-agent')
  await eventually('it filters', 30_000, async () =>
    expect(await sh(host('b'), `cat ${bridgeFilter}`)).toBe('1\n'),
  )
})
