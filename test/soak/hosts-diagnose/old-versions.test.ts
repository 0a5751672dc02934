import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { initConfiguration } from '../../../bench/kubeadm-config.ts'
import { download } from '../../../src/base/exec/remote-files.ts'
import { readManifests } from '../../../src/control-plane/kubeadm/manifests/read-manifests.ts'
import { findDamage } from '../../../src/kube/etcd/salvage/damage.ts'
import { salvage } from '../../../src/kube/etcd/salvage/salvage.ts'
import { sh } from '../../e2e/support/administrator.ts'
import { diagnoseAndFix, untilDiagnosed } from '../../e2e/support/diagnosis.ts'
import { hostBed } from '../../e2e/support/host-bed.ts'
import { installOldest, oldest } from '../hosts/oldest-version.ts'

/** One master for each version, without a pod network. */
const bed = hostBed('ab')
const timeout = 600_000

describe.each([
  ['1.24.3', 'a'],
  ['1.29.4', 'b'],
])('Kubernetes %s', (kubernetesVersion, letter) => {
  const master = () => bed.host(letter)
  const site = () => ({ home: bed.home, masters: [master()] })

  test('a healthy cluster has no finding', { timeout }, async () => {
    const { name, address, host } = master()
    await installOldest([master()], bed.home.cache, await bed.newFolder(), kubernetesVersion)
    const facts = {
      ...oldest,
      kubernetesVersion,
      cgroupDriver: 'systemd',
      withoutEndpoint: true,
      token: 'abcdef.0123456789abcdef',
    }
    const [init, cluster, kubelet] = initConfiguration(facts, name, address)
      .replaceAll('v1beta4', 'v1beta3')
      .split('\n---\n')
      .map((text) => JSON.parse(text))
    init.nodeRegistration.kubeletExtraArgs = { 'node-ip': address }
    cluster.etcd.local.imageRepository = 'registry.k8s.io'
    const documents = [
      init,
      { ...cluster, imageRepository: 'registry.k8s.io' },
      { ...kubelet, failSwapOn: true, failCgroupV1: undefined },
    ]
    await host.writeFile('/root/kubeadm.yaml', documents.map((one) => JSON.stringify(one)).join('\n---\n'))
    // Its preflight checks need crictl.
    await host.run(['kubeadm', 'init', '--config=/root/kubeadm.yaml', '--skip-phases=preflight,addon'], {
      timeoutMs: 300_000,
    })

    await untilDiagnosed(master(), `a healthy ${kubernetesVersion}`, [], [])
  })

  // The oldest cannot render etcd's.
  test.runIf(kubernetesVersion !== '1.24.3')(
    'its kubeadm renders the manifests for a comparison',
    async () => {
      const { name, address, host } = master()
      const configuration = {
        apiVersion: 'kubeadm.k8s.io/v1beta3',
        kind: 'ClusterConfiguration',
        kubernetesVersion,
      }

      const pairs = await readManifests(host, configuration, { name, address, port: 6443 })

      expect(pairs.map(({ rendered }) => rendered)).toEqual(
        Array(4).fill(expect.stringContaining('kind: Pod')),
      )
    },
  )

  test.each([
    ['swap is back on', 'swap'],
    ['kubelet flags that an upgrade has removed', 'kubelet-flag'],
    ['expired certificates', 'certificates-expired'],
    ['a bad apiserver flag', 'bad-flag'],
  ])('%s', { timeout }, (name, id) => diagnoseAndFix(site(), [name], [id]))

  test('the data of its etcd 3.5 is sound, and its log proves it', async () => {
    const folder = await bed.newFolder()
    await sh(master(), "systemctl stop kubelet; pkill -KILL -x 'etcd|kube-.*'; sleep 1")
    for (const file of (await sh(master(), 'cd /var/lib/etcd; ls member/snap/db member/wal/*.wal'))
      .trim()
      .split('\n')) {
      mkdirSync(join(folder, file, '..'), { recursive: true })
      await download(master().host, `/var/lib/etcd/${file}`, join(folder, file))
    }

    expect(findDamage(folder)).toBeUndefined()
    expect(salvage(folder, join(folder, 'result.db'))).toMatchObject({
      isExact: true,
      counts: { minions: 1 },
    })
  })
})
