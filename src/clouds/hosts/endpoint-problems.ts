import { isIP } from 'node:net'
import type { Problem } from '../../common/errors.ts'
import { isMaster } from '../../plan/host-node.ts'
import { andList } from '../../spec/nearest.ts'
import { editCommand, settingsOf } from './cluster-configuration.ts'
import { entriesFor } from './host-facts.ts'
import type { SeenCluster } from './look.ts'

type Seen = Pick<
  SeenCluster,
  'configuration' | 'endpoint' | 'apiserverPort' | 'nodes' | 'facts' | 'usingOldAddress'
>

const error = (path: string, message: string, remedy: string): Problem => ({
  severity: 'error',
  path,
  message,
  remedy,
})

const dropEndpoint = `Remove \`controlPlaneEndpoint\` with ${editCommand}. Nodes then get a name of Holdfast's, and other clients can keep using the old one.`

/** Balancers and new apiservers listen on the endpoint's port. Pure. */
export function endpointPortProblems({ endpoint, apiserverPort }: Seen): Problem[] {
  if (endpoint.port === apiserverPort) return []
  const message = `the endpoint ${endpoint.name} has port ${endpoint.port}, but the apiserver listens on ${apiserverPort}, and Holdfast needs one port for both`
  return [error('kubeadm-config', message, dropEndpoint)]
}

/** On every node, the endpoint's name will lead to a load balancer. So it must mean nothing but the API. Pure. */
export function endpointNameProblems({ endpoint, nodes, facts }: Seen): Problem[] {
  const { name } = endpoint
  const isHoldfasts = /^api\..+\.internal$/.test(name)
  const owner = nodes.find((node) =>
    [node.name, facts.get(node.name)?.hostname ?? '', 'localhost'].some(
      (own) => own === name || (!isHoldfasts && isSameHost(own, name)),
    ),
  )
  if (owner) {
    const message = `the endpoint ${name} is also the name of the host ${owner.name}, and on other nodes it would no longer lead there`
    return [error('kubeadm-config', message, dropEndpoint)]
  }
  return nodes.flatMap((node) => {
    const entries = entriesFor(facts.get(node.name)?.hostsFile ?? '', name)
    const others = entries.flatMap(({ names }) => names).filter((other) => other !== name)
    if (others.length === 0) return []
    return error(
      `nodes.${node.name}`,
      `in /etc/hosts on ${node.name}, the endpoint ${name} shares a line with ${andList(others)}, but it would lead to a load balancer`,
      `If only clients of the API use ${name}, give it a line of its own. Otherwise: ${dropEndpoint}`,
    )
  })
}

/** kube-proxy restarts with the endpoint's name on every node, so every node that works must learn it first. Pure. */
export const unreachedProblems = ({ endpoint, nodes, usingOldAddress }: Seen): Problem[] =>
  nodes
    .filter(({ unreachable, notReady }) => unreachable && !notReady && usingOldAddress.includes('kube-proxy'))
    .map(({ name, address }) =>
      error(
        `nodes.${name}`,
        `${name} is ready, but SSH does not reach it, so its kube-proxy could not resolve ${endpoint.name}`,
        `Let SSH reach it. If it needs another address than ${address}, set that with \`holdfast edit cluster\`.`,
      ),
    )

/** `master` and `master.example.com` are the same host. */
function isSameHost(one: string, other: string): boolean {
  const [a, b] = [one.toLowerCase(), other.toLowerCase()]
  return a === b || a.startsWith(`${b}.`) || b.startsWith(`${a}.`)
}

const servedCertificate = '/etc/kubernetes/pki/apiserver.crt'

/** What kubeadm accepts in `certSANs`. */
const canCertify = (name: string): boolean =>
  isIP(name) !== 0 || /^(\*\.)?[a-z\d]([a-z\d-]*[a-z\d])?(\.[a-z\d]([a-z\d-]*[a-z\d])?)*$/i.test(name)

/** kubeadm issues the certificates of these masters again. Clients must accept the new ones. Pure. */
export function certificateProblems(
  { configuration, nodes, facts }: Seen,
  certified: readonly string[],
): Problem[] {
  const reissue = `move apiserver.crt and apiserver.key away, and run \`kubeadm init phase certs apiserver\` with the cluster's configuration`
  const useSni = `Serve your own certificate with the apiserver's \`--tls-sni-cert-key\` instead`
  return nodes
    .filter((node) => isMaster(node) && certified.includes(node.name))
    .flatMap(({ name, certificateNames }) => {
      const { foreignIssuer, apiserverManifest = '' } = facts.get(name) ?? {}
      const configured = settingsOf(configuration, 'kube-apiserver').extraArgs.find(
        (flag) => flag.name === 'tls-cert-file',
      )
      const file = /^[^#\n]*--tls-cert-file=([^\s"']+)/m.exec(apiserverManifest)?.[1] ?? configured?.value
      const path = `nodes.${name}`
      if (file !== undefined && file !== servedCertificate)
        return error(
          path,
          `the apiserver on ${name} serves ${file}, which would not get the endpoint's name`,
          `${useSni}, and set \`--tls-cert-file\` and \`--tls-private-key-file\` back to apiserver.crt and apiserver.key, in its manifest and in kubeadm-config.`,
        )
      if (foreignIssuer)
        return error(
          path,
          `${servedCertificate} on ${name} was issued by ${foreignIssuer}, and would be replaced by one from the cluster's CA`,
          `${useSni}. Then ${reissue}.`,
        )
      const lost = certificateNames.filter((one) => one !== '' && !canCertify(one))
      if (lost.length === 0) return []
      return error(
        path,
        `${servedCertificate} on ${name} is valid for ${andList(lost)}, which kubeadm cannot put into a new certificate`,
        `If no client needs that, ${reissue}.`,
      )
    })
}
