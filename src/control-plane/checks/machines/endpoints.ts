import { ports } from '../../../base/constants.ts'
import {
  type Component,
  flagIn,
  type Manifests,
  ownApiserverUrl,
  probeUrlIn,
} from '../../../kube/kubeadm/static-pod.ts'
import { fileFlagsOf, flagValue } from './files.ts'

/** The TLS servers of a machine, and the commands that probe them there. Pure. */

export interface Endpoint {
  name: string
  /** `HOST:PORT`, in the order in which they are tried. */
  addresses: string[]
  serverName?: string
  /** etcd logs a warning for a client without a certificate. */
  client?: { cert: string; key: string } | undefined
  /** The cluster works without it. */
  isOptional?: boolean
}

const timeoutSeconds = 4

export const quoted = (word: string): string => `'${word.replaceAll("'", `'\\''`)}'`

const tlsAddressesIn = (urls = ''): string[] =>
  urls.split(',').flatMap((text) => {
    const url = URL.parse(text)
    return url?.protocol === 'https:' ? `${url.hostname}:${url.port || 443}` : []
  })

function clientOf(
  manifests: Manifests,
  component: Component,
  ...names: [cert: string, key: string]
): Endpoint['client'] {
  const [cert, key] = names.map((name) => flagValue(fileFlagsOf(manifests, component), name))
  return cert && key ? { cert, key } : undefined
}

export function endpointsOf(manifests: Manifests, address: string, hasAgent: boolean): Endpoint[] {
  const kubelet = {
    name: 'kubelet',
    addresses: ['127.0.0.1', address].map((host) => `${host}:${ports.kubelet}`),
  }
  const peer = {
    name: "etcd's peer port",
    addresses: tlsAddressesIn(flagIn(manifests, 'etcd', 'listen-peer-urls')),
    client: clientOf(manifests, 'etcd', 'peer-cert-file', 'peer-key-file'),
  }
  const own = [kubelet, ...(peer.addresses.length > 0 ? [peer] : [])]
  if (!manifests['kube-apiserver']) return own
  const addresses = tlsAddressesIn(ownApiserverUrl(manifests))
  const client = clientOf(manifests, 'kube-apiserver', 'etcd-certfile', 'etcd-keyfile')
  const members = ['etcd-servers', 'etcd-servers-overrides'].flatMap((flag) =>
    tlsAddressesIn(flagIn(manifests, 'kube-apiserver', flag)?.replaceAll(/[^,]*#|;/g, ',')),
  )
  return [
    ...own,
    { name: 'kube-apiserver', addresses, serverName: 'kubernetes' },
    // An apiserver calls itself with a certificate that it makes at each start. Before 1.33, that lasts a year.
    { name: "kube-apiserver's loopback endpoint", addresses, serverName: 'apiserver-loopback-client' },
    ...[...new Set(members)].map((member) => ({ name: `etcd at ${member}`, addresses: [member], client })),
    ...(hasAgent ? [{ name: 'the agent', addresses: [`127.0.0.1:${ports.metrics}`], isOptional: true }] : []),
  ]
}

/** Nothing is verified, and loading the system's CAs would take most of the time. */
const connect = (address: string): string =>
  `SSL_CERT_FILE=/dev/null timeout ${timeoutSeconds} openssl s_client -connect ${quoted(address)}`

/** Prints the certificates that the server presents, and nothing of the session. */
export function handshake({ addresses, serverName, client }: Endpoint): string {
  const flags = [
    ...(serverName ? ['-servername', serverName] : []),
    ...(client ? ['-cert', client.cert, '-key', client.key] : []),
  ].map(quoted)
  const certificates = `sed -n '/BEGIN CERTIFICATE/,/END CERTIFICATE/p' | grep .`
  return addresses
    .map((one) => `${connect(one)} -showcerts ${flags.join(' ')} 2>&1 | ${certificates}`)
    .join(' || ')
}

/** For each controller with a manifest, a command that prints the response to its own probe, if it has one. */
export function controllerProbes(manifests: Manifests): Record<string, string | undefined> {
  const present = (['kube-controller-manager', 'kube-scheduler'] as const).filter((name) => manifests[name])
  return Object.fromEntries(
    present.map((name) => {
      const url = URL.parse(probeUrlIn(manifests[name] ?? '', name) ?? '')
      const [address] = tlsAddressesIn(url?.href)
      return [
        name,
        address &&
          `printf 'GET %s HTTP/1.0\\r\\n\\r\\n' ${quoted(url?.pathname ?? '')} | ${connect(address)} -quiet 2>/dev/null`,
      ]
    }),
  )
}
