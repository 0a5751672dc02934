import { readFileSync, statSync } from 'node:fs'
import { Agent } from 'node:https'
import { createSecureContext } from 'node:tls'
import { tryCall } from '../../base/errors.ts'
import type { KubeconfigContext } from '../../state/pki/kubeconfig.ts'

/** Client credentials. Files are reloaded when they change, such as when kubelet rotates its certificate. */
export type KubeCredentials = Omit<KubeconfigContext, 'server' | 'serverName'> & {
  /** Skips server certificate verification. Only a user's own kubeconfig can enable this. */
  insecure?: boolean
  /** As in Go, `ca` may be an intermediate CA without its root. */
  allowPartialTrustChain?: boolean
}

/**
 * An agent with the current credentials. After a rotation, new connections use the new certificate, while requests in
 * flight finish with the old one.
 */
export function rotatingAgent(
  credentials: KubeCredentials,
  proxy?: string,
): { current(): Agent; close(): void } {
  const files = [credentials.caFile, credentials.certFile, credentials.keyFile].filter(
    (file) => file !== undefined,
  )
  let agent: Agent | undefined
  let loadedState = ''

  const load = (): Agent => {
    const text = (value: string | undefined, file: string | undefined) =>
      value ?? (file === undefined ? undefined : readFileSync(file, 'utf8'))
    const tls = {
      ca: text(credentials.ca, credentials.caFile),
      cert: text(credentials.cert, credentials.certFile),
      key: text(credentials.key, credentials.keyFile),
    }
    return new Agent({
      // Shared by all connections. Throws immediately if the certificate and key do not match.
      secureContext: createSecureContext({
        ...tls,
        allowPartialTrustChain: credentials.allowPartialTrustChain,
      }),
      ...(credentials.insecure ? { rejectUnauthorized: false } : {}),
      keepAlive: true,
      // Each watch holds a socket, and so does a write that waits for a webhook.
      maxSockets: 64,
      ...(proxy ? { proxyEnv: { HTTPS_PROXY: proxy } } : {}),
    })
  }

  return {
    current() {
      const state = files.map(stateOf).join(' ')
      if (agent && state === loadedState) return agent
      try {
        const fresh = load()
        if (agent) retire(agent)
        agent = fresh
        loadedState = state
      } catch (error) {
        // The rotation may be in progress. Keep the old credentials and try again next time.
        if (!agent) throw error
      }
      return agent
    },
    close: () => agent?.destroy(),
  }
}

function stateOf(file: string): string {
  const found = tryCall(() => statSync(file))
  return found ? `${found.ino}/${found.mtimeMs}/${found.size}` : 'none'
}

/** Closes idle connections now and the others after their request. */
function retire(agent: Agent): void {
  Object.assign(agent, { keepAlive: false, maxFreeSockets: 0 })
  for (const sockets of Object.values(agent.freeSockets)) for (const socket of sockets ?? []) socket.destroy()
}
