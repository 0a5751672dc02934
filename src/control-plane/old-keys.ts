import type { Progress } from '../base/events.ts'
import { isKubeReason, type KubeApi, type KubeObject } from '../kube/api/api.ts'
import { ignoreKubeReason } from '../kube/api/api-transport.ts'
import type { Secret } from '../kube/api/objects.ts'
import { keyIdIn, keyIdOf } from '../state/pki/token-keys.ts'

/* Purges rotated keys from etcd. Restoring an older backup reintroduces them, so restores call this too. */

/**
 * Aggregated APIs and the scheduler read their trusted CAs from this ConfigMap. Apiservers only ever add to it, so
 * call this once all of them are running with the given CAs.
 */
export async function forgetOldAuthorities(
  api: KubeApi,
  { ca, frontProxyCa }: Record<'ca' | 'frontProxyCa', { trustedPem: string }>,
): Promise<void> {
  const path = '/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication'
  const data = { 'client-ca-file': ca.trustedPem, 'requestheader-client-ca-file': frontProxyCa.trustedPem }
  await api.patch(path, { data })
}

/** Clears tokens that were signed with another key from their Secrets. The controller manager then issues new ones. */
export async function replaceOldTokens(api: KubeApi, signingKeyPem: string): Promise<void> {
  const signing = keyIdOf(signingKeyPem)
  const old: string[] = []
  await api.each<Secret>(
    '/api/v1/secrets?fieldSelector=type%3Dkubernetes.io%2Fservice-account-token',
    ({ metadata, data }) => {
      // Tokens from early Kubernetes versions have no key ID.
      if (data?.token && keyIdIn(Buffer.from(data.token, 'base64').toString()) !== signing)
        old.push(`/api/v1/namespaces/${metadata?.namespace}/secrets/${metadata?.name}`)
    },
  )
  for (const path of old) await api.patch(path, { data: { token: null } }).catch(ignoreKubeReason('NotFound'))
}

/** metrics-server connects to kubelets, and reads their CA only at startup. */
export const restartMetricsServer = (api: KubeApi): Promise<void> => restartDeployment(api, 'metrics-server')

/** Does nothing unless kube-system has it. */
export async function restartDeployment(api: KubeApi, name: string): Promise<void> {
  const path = `/apis/apps/v1/namespaces/kube-system/deployments/${name}`
  if (!(await api.tryGet(path))) return
  const annotations = { 'kubectl.kubernetes.io/restartedAt': new Date().toISOString() }
  // With Holdfast's usual field manager, a Deployment that a user created would look as if agents had installed it.
  const options = { fieldManager: 'holdfast-rotation' }
  await api.patch(path, { spec: { template: { metadata: { annotations } } } }, options)
}

const pageSize = 500

/** An apiserver writes a Secret with the current key even if nothing else changes. */
export async function reencryptSecrets(api: KubeApi, progress: Progress): Promise<number> {
  let written = 0
  for (let next: string | undefined = ''; next !== undefined; ) {
    const from: string = next && `&continue=${encodeURIComponent(next)}`
    const page = await api.list(`/api/v1/secrets?limit=${pageSize}${from}`)
    for (const secret of page.items) {
      if (await writeSame(api, secret)) written++
      progress(`${written} written`)
    }
    next = page.next
  }
  return written
}

/** Returns false if it was changed or deleted in the meantime. */
async function writeSame(api: KubeApi, secret: KubeObject): Promise<boolean> {
  const { namespace, name } = secret.metadata ?? {}
  try {
    await api.replace(`/api/v1/namespaces/${namespace}/secrets/${name}`, secret)
    return true
  } catch (error) {
    if (isKubeReason(error, 'Conflict', 'NotFound')) return false
    throw error
  }
}
