import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect } from 'vitest'
import type { Inspection } from '../../../src/features/inspect/report.ts'
import { inspectorRole } from '../../../src/features/inspect/role.ts'
import { call, ensure, type Target } from './client.ts'
import { runAt } from './operator.ts'
import { eventually } from './wait.ts'

const group = 'rbac.authorization.k8s.io'
const accounts = '/api/v1/namespaces/default/serviceaccounts'

/** The kubeconfig of a service account with nothing but the role that `inspect` prints. */
async function readOnlyKubeconfig(admin: Target): Promise<string> {
  const metadata = { name: 'reader' }
  await ensure(admin, accounts, { metadata })
  await ensure(admin, `/apis/${group}/v1/clusterroles`, { ...inspectorRole({ exec: false }), metadata })
  await ensure(admin, `/apis/${group}/v1/clusterrolebindings`, {
    metadata,
    roleRef: { apiGroup: group, kind: 'ClusterRole', ...metadata },
    subjects: [{ kind: 'ServiceAccount', namespace: 'default', ...metadata }],
  })
  const { token } = JSON.parse(
    (await call(admin, 'POST', `${accounts}/reader/token`, { spec: {} })).body,
  ).status
  const cluster = {
    server: admin.server,
    'tls-server-name': admin.servername,
    'certificate-authority-data': admin.ca.toString('base64'),
  }
  return JSON.stringify({
    'current-context': 'own',
    contexts: [{ name: 'own', context: { cluster: 'own', user: 'reader' } }],
    clusters: [{ name: 'own', cluster }],
    users: [{ name: 'reader', user: { token } }],
  })
}

/** Runs `inspect` without --exec. It retries, because pods and reports may still be catching up with the last change. */
export async function expectMasterVerdict(
  admin: Target,
  verdict: Inspection['survives']['master'],
): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), 'hf-inspector-'))
  const file = join(folder, 'reader')
  async function check(): Promise<void> {
    await writeFile(file, await readOnlyKubeconfig(admin))
    const env = { NO_PROXY: '*', no_proxy: '*' }
    const { code, out, said } = await runAt(folder, ['inspect', '--kubeconfig', file, '-o', 'json'], { env })
    expect([0, 3, 5], said).toContain(code)
    const { survives, findings }: Inspection = JSON.parse(out)
    expect(findings.filter((one) => one.check === 'access')).toEqual([])
    expect(survives.master, JSON.stringify(findings.filter(({ nodes }) => nodes.length > 0))).toBe(verdict)
  }
  await eventually(`inspect says "any master ${verdict}"`, 60_000, check, 2_000).finally(() =>
    rm(folder, { recursive: true }),
  )
}
