import { existsSync, readFileSync } from 'node:fs'
import { messageOf } from '../../../../base/errors.ts'
import { untilClear } from '../../../../base/until.ts'
import { kubeApi } from '../../../../kube/api/api.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { authoritiesIn, pemsOf, readKubeconfig, withAuthorities } from '../../../../state/pki/kubeconfig.ts'
import { certificateIn } from '../../host/certificates.ts'
import { kubeletPaths } from '../../host/paths.ts'
import { masterKubeconfigs, nodesAuthority } from '../../manifests/needed-files.ts'
import { joinedBundles, otherCasIn, withClusterCas, withoutCas } from '../../pki/trust.ts'
import { replaceText, textOf } from '../files.ts'
import { ownKeyHistory } from './key-history.ts'

/** What a master's kubeconfigs trust, and whether they work. */

const ownKubeconfigs = (): string[] => masterKubeconfigs.filter((path) => existsSync(path))

const ownCas = (): string => readFileSync(nodesAuthority, 'utf8')

/** A kubeconfig that trusts these CAs in place of those in this host's ca.crt. */
export const trusting = (kubeconfig: string, trustedPem: string): string =>
  withAuthorities(kubeconfig, withClusterCas(authoritiesIn(kubeconfig), ownCas(), trustedPem))

/**
 * kubeadm writes only the first CA into kubeconfigs, but during a rotation other apiservers may use the second.
 * Call it before ca.crt changes, because that file shows which CAs to replace.
 */
export async function trustInKubeconfigs(trustedPem = ownCas()): Promise<void> {
  for (const path of ownKubeconfigs())
    await replaceText(path, trusting(readFileSync(path, 'utf8'), trustedPem))
}

/** The CAs that this master's kubeconfigs trust besides the cluster's. An unusable file is skipped, because it trusts nothing. */
export async function readOtherCas(): Promise<string> {
  const bundles = [...masterKubeconfigs, kubeletPaths.kubeconfig].map((path) =>
    readKubeconfig(path)
      .then(({ server, ca, caFile }) => pemsOf({ server, ...(ca && { ca }), ...(caFile && { caFile }) }))
      .then(
        ({ ca = '' }) => ca,
        () => '',
      ),
  )
  const all = (await Promise.all(bundles)).reduce(joinedBundles, '')
  // On a host that joined through such an endpoint, ca.crt also lists the other CAs.
  return otherCasIn(all, certificateIn(ownCas())?.toString() ?? '', ownKeyHistory().crossSignedPem)
}

/** Adds CAs to the kubeconfigs that use the same server as admin.conf. kubeadm's new ones trust only the cluster's CA. */
export async function trustAtEndpoint(otherCas: string | undefined, paths = ownKubeconfigs()): Promise<void> {
  if (!otherCas) return
  const { server } = await readKubeconfig(inKubernetes('admin.conf'))
  for (const path of paths) {
    if ((await readKubeconfig(path)).server !== server) continue
    const text = readFileSync(path, 'utf8')
    await replaceText(path, withAuthorities(text, joinedBundles(authoritiesIn(text), otherCas)))
  }
}

/**
 * `kubeadm join` copies all of cluster-info's CAs to ca.crt, and an apiserver accepts client certificates from every CA in
 * that file. So a new master drops those of the endpoint, unless kubelet reads the file to reach the API.
 * @param mastersPem the ca.crt of an existing master
 */
export async function dropEndpointCas(otherCas: string, mastersPem: string): Promise<void> {
  const kept = withoutCas(ownCas(), withoutCas(otherCas, mastersPem))
  if (kept !== joinedBundles(ownCas(), '') && authoritiesIn(textOf(kubeletPaths.kubeconfig) ?? ''))
    await replaceText(nodesAuthority, kept)
}

/** Sends a request as kubectl would: to the file's own server, with its own CAs. Only authenticated users may read `/api`. */
async function whyUnusable(path: string): Promise<string | undefined> {
  try {
    const api = kubeApi({ ...(await readKubeconfig(path)), allowPartialTrustChain: true, timeoutMs: 5_000 })
    await api.rawGet('/api').finally(() => api.close())
    return undefined
  } catch (error) {
    return `${path} does not work: ${messageOf(error)}`
  }
}

export async function workingKubeconfigs(): Promise<string[]> {
  const paths = ownKubeconfigs()
  const problems = await Promise.all(paths.map(whyUnusable))
  return paths.filter((_, at) => problems[at] === undefined)
}

/** Waits, because a load balancer needs time to find a restarted apiserver. @returns why some still do not work */
export async function checkKubeconfigs({
  paths = ownKubeconfigs(),
  timeoutMs,
}: {
  paths?: readonly string[]
  timeoutMs: number
}): Promise<string[]> {
  const waits = paths.map((path) => untilClear(() => whyUnusable(path), { timeoutMs, everyMs: 1_000 }))
  return (await Promise.all(waits)).filter((problem) => problem !== undefined)
}
