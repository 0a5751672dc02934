import { join } from 'node:path'
import type { Administrator } from '../clouds/cloud.ts'
import type { KubeApi } from '../controlplane/api.ts'
import type { CertificatePair } from '../pki/certificates.ts'
import { type KubeconfigInput, kubeconfigEntryName } from '../pki/kubeconfig.ts'
import { type AdministratorsOf, administratorsGroup } from './administrators.ts'
import {
  clusterNotMade,
  credentialsFolder,
  operatorCredentials,
  pairFormat,
  readKept,
  writePrivate,
} from './credentials.ts'
import { type Operation, openDeclared } from './operation.ts'

/** How long an exported kubeconfig works. */
export const validForMs = 18 * 3600 * 1000
const dayMs = 24 * 3600 * 1000

interface AdminEntry extends KubeconfigInput {
  /** For this process and those that it starts. */
  proxy?: string | undefined
  /** By a name that survives the endpoint. Holdfast does not use it, because DNS may not know it yet. */
  lastingServer?: string | undefined
}

/** Holdfast's own way to the API. */
export async function adminEntry(operation: Operation, cluster: string): Promise<AdminEntry> {
  const { cloud } = await openDeclared(operation, cluster)
  if (cloud.administrator) return named(cluster, await cloud.administrator(cluster))
  const { endpoint } = await cloud.observe(cluster)
  if (!endpoint) throw clusterNotMade(cluster)
  const { admin, caPem, proxy } = await operatorCredentials(operation, cluster)
  const { address, port, certificateName, dnsName } = endpoint
  const way = { server: `https://${address}:${port}`, ...(certificateName ? { certificateName } : {}) }
  return {
    ...named(cluster, { ...way, caPem, ...admin }),
    proxy,
    lastingServer: dnsName && `https://${dnsName}:${port}`,
  }
}

function named(cluster: string, administrator: Administrator): KubeconfigInput {
  const name = kubeconfigEntryName(cluster)
  return { cluster: name, user: name, context: name, ...administrator }
}

/** How clients of the API present themselves. */
export const identityOf = ({ caPem, certPem, keyPem, certificateName }: Administrator) => ({
  ca: caPem,
  cert: certPem,
  key: keyPem,
  ...(certificateName ? { serverName: certificateName } : {}),
})

/** Runs an action with the cluster's API as its administrator. @throws HoldfastError `cluster-not-made`. */
export const withAdminApi = async <T>(
  operation: Operation,
  cluster: string,
  action: (api: KubeApi) => Promise<T>,
  limit: { timeoutMs?: number } = {},
): Promise<T> => withApi(await adminEntry(operation, cluster), action, limit)

async function withApi<T>(
  entry: AdminEntry,
  action: (api: KubeApi) => Promise<T>,
  limit: { timeoutMs?: number } = {},
): Promise<T> {
  const { kubeApi } = await import('../controlplane/api.ts')
  const api = kubeApi({ server: entry.server, ...identityOf(entry), proxy: entry.proxy, ...limit })
  try {
    return await action(api)
  } finally {
    api.close()
  }
}

/** For people: works for a limited time, and can be revoked. */
export async function exportedEntry(
  operation: Operation,
  cluster: string,
  lastsMs = validForMs,
): Promise<KubeconfigInput> {
  const own = await adminEntry(operation, cluster)
  const group = await withApi(own, (api) => administratorsGroup({ api, store: operation.store, cluster }))
  const { cloud } = await openDeclared(operation, cluster)
  if (cloud.administrator) return named(cluster, await cloud.administrator(cluster, { group, lastsMs }))
  const entry = { ...own, ...(await exportedPair(operation, cluster, group, lastsMs)) }
  if (own.lastingServer === undefined) return entry
  const { certificateName: _, ...withoutName } = entry
  return { ...withoutName, server: own.lastingServer }
}

/** The last one again while more than half of its time is left, so that a repeated command changes no file. */
async function exportedPair(
  { home, store }: Operation,
  cluster: string,
  group: string,
  lastsMs: number,
): Promise<CertificatePair> {
  const [{ certificateInfo, isIssuedBy, issueCertificate }, { ensureClusterPki }] = await Promise.all([
    import('../pki/certificates.ts'),
    import('../pki/cluster-pki.ts'),
  ])
  const { ca } = await ensureClusterPki(store, cluster)
  const file = join(credentialsFolder(home, cluster), 'exported.json')
  const kept = await readKept(file, pairFormat)
  if (kept && isIssuedBy(kept.certPem, ca.certPem)) {
    const { organizations, notAfter } = certificateInfo(kept.certPem)
    const leftMs = notAfter.getTime() - Date.now()
    if (organizations.includes(group) && leftMs > lastsMs / 2 && leftMs <= lastsMs) return kept
  }
  const made = await issueCertificate(ca, {
    commonName: 'kubernetes-admin',
    organizations: [group],
    usages: 'client',
    days: lastsMs / dayMs,
  })
  await writePrivate(file, pairFormat.write(made))
  return made
}

/** Runs an action on the group of exported kubeconfigs. */
export const withAdministrators = (
  operation: Operation,
  cluster: string,
  action: (place: AdministratorsOf) => Promise<void>,
): Promise<void> =>
  withAdminApi(operation, cluster, (api) => action({ api, store: operation.store, cluster }))
