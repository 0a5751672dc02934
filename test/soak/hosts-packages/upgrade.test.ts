import { beforeAll, expect, test } from 'vitest'
import { parse } from 'yaml'
import { editConfiguration, kubectl, sh } from '../../e2e/support/administrator.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { oldest, writeOlderImages } from '../hosts/oldest-version.ts'
import { aptInstall, importImages, packagedBed, workerImages } from './packaged-hosts.ts'
import { installations, type Repository } from './repository.ts'

/** Two minor versions that conda-forge has, with the sandbox image that Debian's containerd wants. */
const old = { kubernetes: '1.33.4', coredns: '1.12.0', pause: '3.6' }
const next = { kubernetes: '1.34.3', coredns: '1.12.1', pause: '3.6' }
const earlierPatch = { ...next, kubernetes: '1.34.0' }

const { bed, install } = packagedBed('abc')
const { host, run, start } = bed
const upgrade = ['upgrade', 'cluster', 'shop', `--kubernetes-version=${next.kubernetes}`]
const config = '/var/lib/kubelet/config.yaml'
const apiserver = '/etc/kubernetes/manifests/kube-apiserver.yaml'
let repository: Repository

beforeAll(async () => {
  const [oldImages, nextImages] = [await bed.newFolder(), await bed.newFolder()]
  const patchImages = await bed.newFolder()
  repository = await install({
    [old.kubernetes]: await writeOlderImages(old, bed.home.cache, oldImages),
    [next.kubernetes]: await writeOlderImages(next, bed.home.cache, nextImages),
    [earlierPatch.kubernetes]: await writeOlderImages(earlierPatch, bed.home.cache, patchImages),
  })
  await Promise.all(
    bed.hosts.map(async (one) => {
      await importImages(one, oldImages, one === host('a') ? undefined : workerImages)
      await importImages(one, nextImages, /^(kube|coredns|etcd)/)
      await importImages(one, patchImages, one === host('a') ? /^kube/ : /^kube-proxy/)
    }),
  )
  await kubeadmCluster(bed.hosts, { versions: { ...oldest, kubernetesVersion: old.kubernetes } })
  await run(bed.adoption())
})

const nodes = async (): Promise<string[]> =>
  (await kubectl(host('a'), 'get', 'nodes', '--no-headers'))
    .trim()
    .split('\n')
    .map((line) => line.split(/\s+/))
    .map(([, status, , , version]) => `${status} ${version}`)

const apiserverVersion = async (): Promise<string> =>
  JSON.parse(await kubectl(host('a'), 'get', '--raw=/version')).gitVersion

const backedUpVersions = async (): Promise<string[]> =>
  JSON.parse(await run(['backup', 'list', 'shop', '--output=json']))
    .flatMap(({ manual, kubernetesVersion }) => (manual ? kubernetesVersion : []))
    .sort()

test('an upgrade that could not finish is refused, and nothing changes', async () => {
  const pinEtcd = (imageTag?: string) =>
    editConfiguration(host('a'), (one) => ({ ...one, etcd: { local: { ...one.etcd?.local, imageTag } } }))
  await Promise.all([...'ac'].map((letter) => aptInstall(host(letter), next.kubernetes, 'kubeadm')))
  repository.withheld.add(`kubelet_${next.kubernetes}.deb`)
  await sh(host('c'), "sed -i 's/^KUBELET_EXTRA_ARGS=/&--register-schedulable=true /' /etc/default/kubelet")
  await pinEtcd()
  const files = () =>
    Promise.all(bed.hosts.map((one) => sh(one, `find /etc ${config} -type f -exec sha256sum {} + | sort`)))
  const before = await files()

  const { code, said } = await start([...upgrade, '--yes'])

  console.log(said)
  expect.soft(await files()).toEqual(before)
  repository.withheld.clear()
  await sh(host('c'), "sed -i 's/--register-schedulable=true //' /etc/default/kubelet")
  await pinEtcd(`${oldest.etcdVersion}-0`)
  expect.soft(code, said).toBe(2)
  expect.soft(said).toMatch(/host-b has kubeadm 1.33.4, and needs 1.34.3 first/)
  expect.soft(said).toMatch(/apt on host-c cannot download kubelet and kubectl 1.34.3: .*404/)
  expect.soft(said).toMatch(/kubelet on host-c uses --register-schedulable/)
  expect.soft(said).toMatch(/etcd 3.5.16 must be upgraded to 3.5.26/)
})

test("a minor upgrade installs each kubelet after its drain, and keeps holds and kubelet's settings", async () => {
  // One administrator has installed everything beforehand.
  await aptInstall(host('b'), next.kubernetes, 'kubeadm', 'kubelet', 'kubectl')
  await Promise.all([...'ac'].map((letter) => sh(host(letter), `echo 'maxPods: 250' >>${config}`)))
  await sh(host('c'), 'apt-mark unhold kubectl')
  await kubectl(host('a'), '--namespace=kube-system', 'set', 'env', 'deployment/coredns', 'EDITED=yes')
  await sh(host('a'), `sed -i 's/^    - kube-apiserver$/&\\n    - --audit-log-path=-/' ${apiserver}`)
  await sh(host('a'), 'until pgrep --ns 1 --nslist net -f [a]udit-log-path >/dev/null; do sleep 1; done')
  await bed.validateAdopted('--quick', '--wait=2m')
  const defaults = await host('c').host.readFile('/etc/default/kubelet')
  const plan = await start(upgrade)
  console.log(plan.said)
  expect.soft(plan.code, plan.said).toBe(0)
  expect
    .soft(plan.said.match(/kubelet on \S+ (keeps|gets) .*/g))
    .toEqual([...'ac'].map((letter) => expect.stringMatching(`host-${letter} keeps .*: maxPods: 250\\b`)))
  // Only the edit is listed, although an older kubeadm wrote these manifests.
  expect
    .soft(plan.said.match(/\S+ on host-a keeps these edits.*/g))
    .toEqual([expect.stringMatching(/^kube-apiserver .*: --audit-log-path=-(\.|$)/)])

  await bed.killAt([...upgrade, '--yes'], 'upgrade-node')
  expect.soft(await apiserverVersion()).toBe(`v${next.kubernetes}`)
  expect.soft(await nodes()).toEqual(Array(3).fill(`Ready v${old.kubernetes}`))
  await bed.killAt([...upgrade, '--yes'], 'restarting kubelet')
  console.log(await run([...upgrade, '--yes']))

  expect.soft(await nodes()).toEqual(Array(3).fill(`Ready v${next.kubernetes}`))
  for (const letter of 'ac')
    expect.soft(await sh(host(letter), `tail -n +2 ${installations}`)).toBe('suspended=1 cordoned=true\n')
  for (const letter of 'ac')
    expect
      .soft(
        await kubectl(host('a'), 'get', `node/host-${letter}`, '--output=jsonpath={.status.capacity.pods}'),
      )
      .toBe('250')
  expect.soft(await host('a').host.readFile(apiserver)).toContain('--audit-log-path=-')
  expect
    .soft(
      await kubectl(
        host('a'),
        '--namespace=kube-system',
        'get',
        'deployment/coredns',
        '--output=jsonpath={.spec}',
      ),
    )
    .toMatch(new RegExp(`EDITED.*coredns:v${next.coredns}`))
  expect.soft(parse(await host('b').host.readFile(config))).not.toHaveProperty('maxPods')
  expect.soft(await sh(host('a'), 'apt-mark showhold')).toBe('kubeadm\nkubectl\nkubelet\n')
  expect.soft(await sh(host('c'), 'apt-mark showhold')).toBe('kubeadm\nkubelet\n')
  expect.soft(await host('c').host.readFile('/etc/default/kubelet')).toBe(defaults)
  expect.soft(await backedUpVersions()).toEqual([old.kubernetes])
  expect.soft(JSON.parse(await run([...upgrade, '--output=json'])).steps).toEqual([])
  await run(['validate', 'cluster', 'shop', '--quick', '--wait=2m'])
})

test('a kubelet goes back without its package, and stays there until the next upgrade', async () => {
  const revert = ['upgrade', 'cluster', 'shop', '--revert-kubelet=host-c', '--yes']
  const upgraded = `Ready v${next.kubernetes}`
  repository.withheld.add(`kubelet_${old.kubernetes}.deb`)

  await bed.killAt(revert, 'restarting kubelet')
  console.log(await run(revert))
  const update = await start(['update', 'cluster', 'shop', '--yes'])

  expect.soft(update.code, update.said).toBe(0)
  expect.soft(update.said).toContain('host-c was reverted')
  expect(await nodes()).toEqual([upgraded, upgraded, `Ready v${old.kubernetes}`])
  expect
    .soft(await host('c').host.readFile('/var/lib/kubelet/kubeadm-flags.env'))
    .toContain('--container-runtime-endpoint')

  await run([...upgrade, '--yes'])

  expect(await nodes()).toEqual(Array(3).fill(upgraded))
})

test('a patch downgrade takes the kubelets back before the control plane', async () => {
  const downgrade = [...upgrade.with(3, `--kubernetes-version=${earlierPatch.kubernetes}`), '--yes']
  const version = `v${earlierPatch.kubernetes}`

  await bed.killAt(downgrade, 'upgrade-control-plane')
  expect.soft(await nodes()).toEqual(Array(3).fill(`Ready ${version}`))
  expect.soft(await apiserverVersion()).toBe(`v${next.kubernetes}`)
  console.log(await run(downgrade))

  expect.soft(await apiserverVersion()).toBe(version)
  expect
    .soft(await kubectl(host('a'), '--namespace=kube-system', 'get', 'daemonset/kube-proxy', '--output=wide'))
    .toContain(`kube-proxy:${version}`)
  expect.soft(await backedUpVersions()).toContain(next.kubernetes)
  expect.soft(await sh(host('a'), 'apt-mark showhold')).toBe('kubeadm\nkubectl\nkubelet\n')
  expect.soft(JSON.parse(await run([...downgrade.slice(0, -1), '--output=json'])).steps).toEqual([])
  await run(['validate', 'cluster', 'shop', '--quick', '--wait=2m'])
})
