import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { execa } from 'execa'
import { describe, expect, test } from 'vitest'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { sh } from '../../e2e/support/administrator.ts'
import { type Target, targetIn } from '../../e2e/support/client.ts'
import { convertTo, hostBed } from '../../e2e/support/host-bed.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { runAt } from '../../e2e/support/operator.ts'
import { routesFile } from '../../e2e/support/plain-host.ts'
import { untilMasters } from '../../e2e/support/pool.ts'
import { probeArchive } from '../../e2e/support/probe.ts'
import { usesRealImages } from '../../e2e/support/real-images.ts'
import { importImage, restartHost } from '../../e2e/support/ssh-hosts.ts'
import { helmBinary } from '../charts/support.ts'
import { changeSpec } from '../hosts-endpoint/common.ts'
import {
  calicoCharts,
  calicoImages,
  deployLastingPods,
  expectNetwork,
  minutes,
  printCalicoAfterFailures,
  type Site,
  untilCalicoIsAvailable,
} from './support.ts'

/** The operator's defaults need BIRD and IP-in-IP, which test machines lack. */
const values = {
  installation: {
    calicoNetwork: {
      bgp: 'Disabled',
      linuxDataplane: 'Nftables',
      ipPools: [{ cidr: '10.244.0.0/16', encapsulation: 'VXLAN' }],
    },
  },
  goldmane: { enabled: false },
  whisker: { enabled: false },
}

/** The hosts have no default route, so their administrator adds these for Services and for the pods' gateway. */
const routes = ['10.96.0.0/12', '169.254.1.1'].map((to) => `ip route replace ${to} dev eth0\n`).join('')

const validate = ['validate', 'cluster', 'shop', '--quick', '--wait=5m']

/** A kubeadm cluster with one master, whose administrator installed Calico. Each case builds on the one before. */
describe.runIf(usesRealImages)('Calico under an adopted cluster', { timeout: 20 * minutes }, () => {
  const bed = hostBed('abcd')
  const { host } = bed
  const hosts = (letters: string) => [...letters].map(host)
  const names = (letters: string) => hosts(letters).map(({ name }) => name)
  let admin: Target
  /** The master that the test asks. */
  let via = 'a'
  const site: Site = {
    target: () => ({ ...admin, server: `https://${host(via).address}:6443` }),
    kubectl: (...words) =>
      sh(host(via), 'kubectl --kubeconfig=/etc/kubernetes/admin.conf "$@" 2>&1 || :', ...words),
    onEachMachine: (script) =>
      Promise.all(
        bed.hosts.map(async (one) => `== ${one.name}\n${await sh(one, `set +e; ${script}`).catch(String)}`),
      ),
  }
  printCalicoAfterFailures(site)

  async function run(words: readonly string[]): Promise<void> {
    const { code, said } = await runAt(bed.computer, words, { timeoutMs: 15 * minutes })
    expect(code, said).toBe(0)
  }

  async function installCalico(): Promise<void> {
    for (const { host } of bed.hosts) {
      await host.writeFile(routesFile, routes)
      await host.run(['sh', '-e', routesFile])
    }
    const kubeconfig = await host('a').host.readFile('/etc/kubernetes/admin.conf')
    admin = targetIn(kubeconfig)
    const env = { KUBECONFIG: join(bed.computer, 'admin.conf') }
    await writeFile(env.KUBECONFIG, kubeconfig, { mode: 0o600 })
    const flags = [
      '--namespace=tigera-operator',
      '--create-namespace',
      `--set-json=${JSON.stringify(values)}`,
    ]
    for (const { name, folder } of calicoCharts()) {
      const wait = name === 'calico-crds' ? ['--wait'] : []
      await execa(await helmBinary(), ['install', name, folder, ...flags, ...wait], { env })
    }
    await untilCalicoIsAvailable(site)
  }

  test('connects pods and enforces policies, and the adopted cluster is valid', async () => {
    for (const image of [calicoImages(), await probeArchive()])
      await Promise.all(bed.hosts.map((one) => importImage(one, image)))
    await kubeadmCluster(bed.hosts, { installNetwork: installCalico })
    await deployLastingPods(site)

    await run(bed.adoption())

    await expectNetwork(site, 'at-first', names('abcd'))
    await bed.validateAdopted('--quick')
  })

  test('survives a conversion to three masters and a spare', async () => {
    await changeSpec(bed, { repair: { after: '30s', boot: '30s' } })

    await run([...convertTo('abc'), '--spares=host-d', '--no-taint'])

    await expectNetwork(site, 'converted', names('abcd'))
    await run(validate)
  })

  test('survives a failover from the first master to the spare', async () => {
    via = 'b'

    await killMachine(bed.home, host('a').machine)
    await untilMasters(site.target(), hosts('bcd'), 8 * minutes)

    await expectNetwork(site, 'failed-over', names('bcd'))
    await restartHost(bed.home, host('a'))
    await run(validate)
    await expectNetwork(site, 'returned', names('abcd'))
  })

  test('survives `recover` after two masters are lost', async () => {
    via = 'd'
    for (const { machine } of hosts('bc')) await killMachine(bed.home, machine)

    await run(['recover', 'shop', `--gone=${names('bc')}`, '--yes'])

    await expectNetwork(site, 'recovered', names('ad'))
  })

  test('runs all its controllers again once the lost hosts are removed', async () => {
    await run(['host', 'convert', 'shop', '--masters=host-d', '--spares=none', '--no-taint', '--yes'])
    for (const name of names('bc')) await run(['host', 'gone', name, '--yes'])

    await untilCalicoIsAvailable(site)
    await expectNetwork(site, 'removed', names('ad'))
  })
})
