import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { execa } from 'execa'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { etcdRecipe, kubernetesRecipe } from '../../../src/assets/catalog.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { dumpCommand } from '../../../src/features/inspect/dump/contents.ts'
import { issueCertificate } from '../../../src/state/pki/certificates.ts'
import { ensureClusterPki } from '../../../src/state/pki/cluster-pki.ts'
import { renderKubeconfig } from '../../../src/state/pki/kubeconfig.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { testCli } from '../../cli/support.ts'
import { selfSigned } from '../../e2e/support/tls-server.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { serveExec } from '../../features/inspect/exec-server.ts'
import { folderOf, startApi } from '../charts/support.ts'

/* A real apiserver with RBAC and an audit log, and real etcd and etcdctl. A stand-in takes the kubelet's place. */

const folder = mkdtempSync(join(tmpdir(), 'hf-inspect-'))
const [auditLog, kubeconfig] = [join(folder, 'audit.log'), join(folder, 'inspector')]
const rbac = '/apis/rbac.authorization.k8s.io/v1'
const cli = testCli()
let bare: Awaited<ReturnType<typeof startApi>>
let kubelet: ReturnType<typeof createServer>

const etcdctl = async (...words: string[]): Promise<string> =>
  (
    await execa(
      join(await folderOf(etcdRecipe(componentVersions(kubernetes.defaultVersion))), 'etcdctl'),
      words,
    )
  ).stdout

const inspect = async (...words: string[]) =>
  JSON.parse((await cli.run(['inspect', '--kubeconfig', kubeconfig, '-o', 'json', ...words])).out)

const checksOf = ({ findings }, severity: string): string[] =>
  findings.filter((one) => one.severity === severity).map(({ check }) => check)

async function create(path: string, { status, ...object }): Promise<void> {
  await bare.api.create(path, object)
  if (status) await bare.api.patch(`${path}/${object.metadata.name}/status`, { status })
}

async function plant(kubeletPort: number): Promise<void> {
  const conditions = [{ type: 'Ready', status: 'True' }]
  await create('/api/v1/nodes', {
    metadata: { name: 'master', labels: { 'topology.kubernetes.io/zone': 'a' } },
    status: {
      conditions,
      addresses: [{ type: 'InternalIP', address: '127.0.0.1' }],
      daemonEndpoints: { kubeletEndpoint: { Port: kubeletPort } },
    },
  })
  await create('/api/v1/nodes', { metadata: { name: 'worker' }, status: { conditions } })
  await create('/api/v1/namespaces/kube-system/pods', {
    metadata: { name: 'etcd-master', annotations: { 'kubernetes.io/config.mirror': '1' } },
    spec: {
      nodeName: 'master',
      containers: [{ name: 'etcd', image: 'etcd:3', command: ['etcd', `--listen-client-urls=${bare.etcd}`] }],
    },
    status: { conditions },
  })
  const service = { namespace: 'default', name: 'policy' }
  const rules = [{ apiGroups: ['example.com'], apiVersions: ['*'], operations: ['CREATE'], resources: ['*'] }]
  await bare.api.create('/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations', {
    metadata: { name: 'policy' },
    webhooks: ['policy', 'gone'].map((name) => ({
      name: `${name}.example.com`,
      admissionReviewVersions: ['v1'],
      sideEffects: 'None',
      rules,
      clientConfig: { service: { ...service, name } },
    })),
  })
  await bare.api.create('/apis/discovery.k8s.io/v1/namespaces/default/endpointslices', {
    metadata: { name: 'policy-1', labels: { 'kubernetes.io/service-name': 'policy' } },
    addressType: 'IPv4',
    endpoints: [{ addresses: ['198.18.0.5'], nodeName: 'worker' }],
  })
  await create('/apis/policy/v1/namespaces/default/poddisruptionbudgets', {
    metadata: { name: 'db' },
    spec: { minAvailable: 1 },
    status: { expectedPods: 1, currentHealthy: 1, desiredHealthy: 1, disruptionsAllowed: 0 },
  })
}

async function grant(...words: string[]): Promise<void> {
  const role = JSON.parse((await cli.run(['inspect', '--print-role', '-o', 'json', ...words])).out)
  await bare.api.patch(`${rbac}/clusterroles/${role.metadata.name}`, role, { type: 'apply' })
}

beforeAll(async () => {
  const pki = await ensureClusterPki(openMemoryStore(), 'try')
  const policy = {
    apiVersion: 'audit.k8s.io/v1',
    kind: 'Policy',
    rules: [{ level: 'Metadata', users: ['inspector'] }],
  }
  writeFileSync(join(folder, 'policy'), JSON.stringify(policy))
  const audit = [`--audit-policy-file=${join(folder, 'policy')}`, `--audit-log-path=${auditLog}`]
  bare = await startApi(folder, pki, ['--authorization-mode=RBAC', ...audit])
  const user = await issueCertificate(pki.ca, { commonName: 'inspector', usages: 'client' })
  const entry = {
    cluster: 'bare',
    user: 'me',
    context: 'bare',
    server: bare.api.server,
    caPem: pki.ca.certPem,
  }
  writeFileSync(kubeconfig, renderKubeconfig({ ...entry, ...user }))
  kubelet = createServer(await selfSigned('kubelet'), (_, response) => response.end())
  kubelet.on(
    'upgrade',
    serveExec(([, ...words]) => etcdctl(...words)),
  )
  await once(kubelet.listen(0, '127.0.0.1'), 'listening')
  await plant((kubelet.address() as AddressInfo).port)
})

afterAll(async () => {
  kubelet?.close()
  await bare?.stop()
  cli.remove()
  rmSync(folder, { recursive: true })
})

test('without rights, every verdict is unknown', async () => {
  const report = await inspect()

  expect(report.survives).toEqual({ worker: 'unknown', master: 'unknown', zone: 'unknown' })
  expect(report.findings[0]).toMatchObject({
    check: 'access',
    remedy: expect.stringContaining('--print-role'),
  })
})

test('the printed role is enough', async () => {
  await grant()
  await bare.api.create(`${rbac}/clusterrolebindings`, {
    metadata: { name: 'inspector' },
    roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'holdfast-inspect' },
    subjects: [{ apiGroup: 'rbac.authorization.k8s.io', kind: 'User', name: 'inspector' }],
  })

  await eventually('the role is in force', 10_000, async () => {
    const report = await inspect()
    expect(checksOf(report, 'failure')).toEqual([
      'one-master',
      'one-worker',
      'etcd-quorum',
      'workers',
      'webhook',
    ])
    expect(checksOf(report, 'degraded')).toEqual(['webhook'])
    expect(checksOf(report, 'warning')).toEqual(['budget'])
    expect(checksOf(report, 'unknown').filter((check) => ['access', 'etcd-quota'].includes(check))).toEqual(
      [],
    )
  })
})

test('--exec needs its own rights, and then finds a member that has never started', async () => {
  await etcdctl(
    `--endpoints=${bare.etcd}`,
    'member',
    'add',
    'ghost',
    '--learner',
    '--peer-urls=http://127.0.0.1:9',
  )
  expect(JSON.stringify(await inspect('--exec'))).toContain('pods/exec')

  await grant('--exec')

  await eventually('the role is in force', 10_000, async () => {
    const { findings } = await inspect('--exec')
    expect(
      findings.filter(({ check }) => check === 'etcd-leftover'),
      JSON.stringify(findings),
    ).toMatchObject([{ title: expect.stringContaining('127.0.0.1:9 has never started') }])
  })
})

test('the audit log has only reads, and none of a Secret', () => {
  const events = readFileSync(auditLog, 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))

  expect(new Set(events.map(({ verb }) => verb))).toEqual(new Set(['get', 'list']))
  expect(events.filter(({ objectRef }) => objectRef?.resource === 'secrets')).toEqual([])
})

test("kubectl's dumps give the same results as the API", async () => {
  const binaries = await folderOf(kubernetesRecipe(componentVersions(kubernetes.defaultVersion)))
  const env = { PATH: binaries, HOME: folder, KUBECONFIG: bare.kubeconfig }
  const from = async (command: string, ...words: string[]) => {
    await execa(command, { shell: true, cwd: cli.cwd, env })
    return JSON.parse((await cli.run(['inspect', '-o', 'json', '--from', ...words])).out)
  }
  const live = await inspect()

  for (const format of ['json', 'yaml']) {
    const whole = await from(dumpCommand.replace('-o json', `-o ${format}`), 'dump.json', '--assume-complete')
    expect(whole).toMatchObject({
      survives: live.survives,
      nodes: live.nodes,
      applications: live.applications,
    })
    for (const severity of ['failure', 'degraded', 'warning'])
      expect(checksOf(whole, severity)).toEqual(checksOf(live, severity))

    for (const [target, path] of [
      ['>', 'stream'],
      ['-A --output-directory', format],
    ]) {
      const partial = await from(`kubectl cluster-info dump -o ${format} ${target} ${path}`, path)
      const lacks = partial.findings.find(({ check }) => check === 'access').evidence.join()
      expect(checksOf(partial, 'failure')).toContain('etcd-quorum')
      expect(lacks).not.toContain('part of')
      expect(lacks.includes('other namespaces')).toBe(path === 'stream')
    }
  }
})
