import { connect } from 'node:tls'
import type { Host } from '../../hosts/host.ts'
import type { CertificatePair } from '../../pki/certificates.ts'
import { type KubeconfigContext, parseKubeconfig } from '../../pki/kubeconfig.ts'
import type { Administrator } from '../cloud.ts'

/** kubeadm puts this name into every apiserver's certificate. */
const certificateName = 'kubernetes'
const adminConf = '/etc/kubernetes/admin.conf'
const connectTimeoutMs = 1_500

/** kubeadm's admin.conf, with an address that can be reached from outside the cluster. */
export function administratorIn(text: string, address: string): Administrator {
  const context = parseKubeconfig(text, adminConf)
  if (!context.ca) throw new Error(`${adminConf} contains no certificate authority`)
  return {
    server: `https://${address}:${new URL(context.server).port || 443}`,
    certificateName,
    caPem: context.ca,
    ...pairIn(context),
  }
}

/** The same administrator at another address, if that leads to an apiserver of the cluster from here. */
export async function throughAddress(
  administrator: Administrator,
  address: string | undefined,
): Promise<Administrator> {
  if (!address) return administrator
  const server = new URL(administrator.server)
  const port = Number(server.port || 443)
  const leads = await new Promise<boolean>((resolve) => {
    const options = { host: address, port, ca: administrator.caPem, servername: certificateName }
    const socket = connect({ ...options, timeout: connectTimeoutMs }, () => resolve(true))
    socket.on('error', () => resolve(false))
    socket.on('timeout', () => socket.destroy(new Error('no answer')))
    socket.on('secureConnect', () => socket.destroy())
  })
  return leads ? { ...administrator, server: `https://${address}:${port}` } : administrator
}

/** Another certificate for an administrator, made by kubeadm on a master. */
export async function limitedPair(
  host: Host,
  { group, lastsMs }: { group: string; lastsMs: number },
): Promise<CertificatePair> {
  const words = ['--client-name=kubernetes-admin', `--org=${group}`, `--validity-period=${lastsMs}ms`]
  const { stdout } = await host.run(['kubeadm', 'kubeconfig', 'user', ...words])
  return pairIn(parseKubeconfig(stdout, 'the output of `kubeadm kubeconfig user`'))
}

function pairIn({ cert, key }: KubeconfigContext): CertificatePair {
  if (!cert || !key) throw new Error("kubeadm's kubeconfig contains no client certificate")
  return { certPem: cert, keyPem: key }
}
