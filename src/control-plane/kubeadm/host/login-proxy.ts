import { mainContainer, parsePod } from '../../../kube/kubeadm/static-pod.ts'
import { noProxyIn, usesProxy } from '../../../kube/network/no-proxy.ts'

/**
 * The environment for kubeadm. Logins often get a proxy from /etc/environment. Package managers need it, but kubeadm
 * would send its API requests there, and copy the variables into manifests. It ignores empty ones.
 */
export const withoutProxy: Record<string, string> = Object.fromEntries(
  ['http', 'https', 'ftp', 'rsync', 'socks', 'all', 'no']
    .flatMap((kind) => [`${kind}_proxy`, `${kind.toUpperCase()}_PROXY`])
    .map((name) => [name, '']),
)

export const isProxyVariable = (name: string): boolean => /^\w+_proxy$/i.test(name)

/** The variables that kubeadm once copied into all of a master's manifests. A scheduler has no other use for them. */
const copiedProxy = (scheduler: string | undefined): Record<string, string> =>
  Object.fromEntries(
    ((scheduler && mainContainer(parsePod(scheduler), 'kube-scheduler').env) || []).flatMap(
      ({ name, value }) => (isProxyVariable(name) && value ? [[name, value]] : []),
    ),
  )

/**
 * The environment in which `kubeadm upgrade` keeps a master's proxy. Pure.
 * @param direct the names and addresses that kubeadm connects to
 */
export function keepingProxy(
  scheduler: string | undefined,
  direct: readonly string[],
): Record<string, string> {
  const kept = copiedProxy(scheduler)
  const noProxy = noProxyIn(Object.entries(kept).map(([name, value]) => ({ name, value })))
  const missing = [...new Set(direct)].filter((host) => usesProxy(noProxy, host))
  const all = [noProxy, ...missing].filter(Boolean).join()
  return { ...withoutProxy, ...kept, ...(missing.length > 0 && { NO_PROXY: all, no_proxy: all }) }
}
