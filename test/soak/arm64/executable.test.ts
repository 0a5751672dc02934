import { cpSync, globSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { execa } from 'execa'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { kubernetesRecipe } from '../../../src/assets/catalog.ts'
import { machineRootRecipe } from '../../../src/assets/machine-root.ts'
import { componentVersions, machineNode } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { sha256OfFile } from '../../../src/base/exec/local.ts'
import { version } from '../../../src/base/version.ts'
import { ensureClusterPki } from '../../../src/state/pki/cluster-pki.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { testCli } from '../../cli/support.ts'
import { runIn } from '../../e2e/support/installed.ts'
import { base, project } from '../../e2e/support/place.ts'
import { folderOf, startApi } from '../charts/support.ts'
import { emulate, isEmulated, nodeLibraries } from './emulator.ts'

/* The executable runs in a Debian root without Node.js. The shell, kubeadm and the servers are not emulated. */

const dir = join(base, 'arm64-executable')
const root = join(dir, 'root')
const address = '192.0.2.10'

/** Each call has a new network namespace. */
const onMaster = (script: string) =>
  emulate(root, ['sh', '-ec', `hostname master; ip address add ${address}/32 dev lo; ${script}`])

async function change(script: string): Promise<void> {
  const { exitCode, all } = await onMaster(script)
  expect(exitCode, all).toBe(0)
}

/** The master has kubeadm's files, but has never booted, so systemctl must work without systemd. */
async function diagnose() {
  const { exitCode, stdout, all } = await onMaster('SYSTEMD_OFFLINE=1 holdfast host diagnose -o json')
  expect(exitCode, all).toBe(3)
  return JSON.parse(stdout)
}

describe.runIf(isEmulated)('the arm64 executable', () => {
  beforeAll(async () => {
    await runIn(project, ['npm', 'run', 'dist', '--', '--out', dir, 'linux-arm64'])
    await execa('cp', ['--archive', await folderOf(machineRootRecipe), root])
    const libraries = await nodeLibraries()
    for (const from of ['lib', 'usr/lib'])
      cpSync(join(libraries, from), join(root, 'usr/lib'), { recursive: true })
    cpSync(join(dir, 'holdfast-linux-arm64'), join(root, 'usr/local/bin/holdfast'))
  })
  afterAll(() => rmSync(dir, { recursive: true, force: true }))

  test('unpacks itself, and runs on its own Node.js', async () => {
    const { stdout, all } = await emulate(root, ['holdfast', 'version'])

    expect(stdout, all).toContain(version)
    const nodes = globSync(join(root, 'usr/local/lib/holdfast-releases/*/node_modules/node-*/bin/node'))
    expect(await Promise.all(nodes.map(sha256OfFile))).toEqual([machineNode.sha256.arm64])
  })

  test('inspects a cluster, with the same result as on this host', async () => {
    const [folder, cli] = [join(root, 'api'), testCli()]
    mkdirSync(folder)
    const { api, kubeconfig, stop } = await startApi(folder, await ensureClusterPki(openMemoryStore(), 'try'))
    onTestFinished(() => stop().finally(cli.remove))
    const conditions = [{ type: 'Ready', status: 'True' }]
    await api.create('/api/v1/nodes', { metadata: { name: 'worker' }, status: { conditions } })
    const budgets = '/apis/policy/v1/namespaces/default/poddisruptionbudgets'
    await api.create(budgets, { metadata: { name: 'db' }, spec: { minAvailable: 1 } })
    await api.patch(`${budgets}/db/status`, {
      status: { expectedPods: 1, currentHealthy: 1, desiredHealthy: 1, disruptionsAllowed: 0 },
    })
    const inspect = ['inspect', '-o', 'json', '--kubeconfig']

    const emulated = await emulate(root, ['holdfast', ...inspect, '/api/kubeconfig'], { sharesNetwork: true })

    const native = await cli.run([...inspect, kubeconfig])
    expect(emulated.exitCode, emulated.all).toBe(native.code)
    const { findings, survives } = JSON.parse(emulated.stdout)
    expect(findings.map(({ check }) => check)).toEqual(expect.arrayContaining(['one-node', 'budget']))
    expect(JSON.parse(native.out)).toMatchObject({ findings, survives })
  })

  test("diagnoses a master's expired certificates, until they are renewed", async () => {
    const programs = await folderOf(kubernetesRecipe(componentVersions(kubernetes.defaultVersion)))
    cpSync(join(programs, 'kubeadm'), join(root, 'usr/bin/kubeadm'))
    mkdirSync(join(root, 'sys/fs/cgroup'), { recursive: true })
    const apiVersion = 'kubeadm.k8s.io/v1beta4'
    const configure = (certificateValidityPeriod: string): void => {
      const documents = [
        { kind: 'InitConfiguration', localAPIEndpoint: { advertiseAddress: address } },
        {
          kind: 'ClusterConfiguration',
          kubernetesVersion: kubernetes.defaultVersion,
          certificateValidityPeriod,
        },
      ]
      const text = documents.map((one) => JSON.stringify({ apiVersion, ...one })).join('\n---\n')
      writeFileSync(join(root, 'root/kubeadm.yaml'), text)
    }
    const kubeadm = (words: string): string => `kubeadm ${words} --config /root/kubeadm.yaml`
    configure('8760h')
    for (const phase of ['certs all', 'kubeconfig all', 'etcd local', 'control-plane all'])
      await change(kubeadm(`init phase ${phase}`))
    configure('1s')
    await change(`${kubeadm('certs renew apiserver')}; sleep 2`)

    const expired = await diagnose()
    configure('8760h')
    await change(kubeadm('certs renew apiserver'))
    const renewed = await diagnose()

    const neverRan = ['etcd-data-missing', 'runtime-missing', 'kubelet-unit']
    expect(expired.facts.hosts).toMatchObject([{ name: 'master', role: 'master' }])
    expect(expired.causes.map(({ id }) => id)).toEqual(['certificates-expired', ...neverRan])
    expect(expired.causes[0].evidence.join()).toContain('pki/apiserver.crt')
    expect(renewed.causes.map(({ id }) => id)).toEqual(neverRan)
  })
})
