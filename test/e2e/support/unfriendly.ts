import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createReadStream } from 'node:fs'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { resolveAssets } from '../../../src/assets/resolve.ts'
import { readTarIndex } from '../../../src/assets/tar.ts'
import { kubernetes, registriesFolder } from '../../../src/base/constants.ts'
import { silent } from '../../../src/base/events.ts'
import type { Home } from '../../../src/base/system/home.ts'
import { sh } from './administrator.ts'
import { allowOnBridge, type TestHost } from './ssh-hosts.ts'
import { defined } from './wait.ts'

// What companies do to their servers. Each trait survives `restartHost`. Apply them before Kubernetes starts.

type Hosts = readonly TestHost[]

const podCidr = '10.244.0.0/16'

const onEach = (hosts: Hosts, script: string, ...words: string[]): Promise<string[]> =>
  Promise.all(hosts.map((host) => sh(host, script, ...words)))

const startUnit = (hosts: Hosts, name: string, service: string): Promise<unknown> =>
  onEach(
    hosts,
    'printf %s "$2" >"/etc/systemd/system/$1.service"; systemctl enable --now --quiet "$1"',
    name,
    `[Unit]\nBefore=containerd.service ssh.service network.target\n[Service]\n${service}\n[Install]\nWantedBy=multi-user.target\n`,
  )

/** https://kubernetes.io/docs/reference/networking/ports-and-protocols/ */
const documentedPorts = {
  master: ['6443/tcp', '2379-2380/tcp', '10250/tcp', '10257/tcp', '10259/tcp'],
  worker: ['10250/tcp', '10256/tcp', '30000-32767/tcp', '30000-32767/udp'],
}

/**
 * Starts firewalld on `unfriendly` hosts. It admits SSH, pods, and the documented ports of the role.
 * @param extras more ports or protocols, such as `16443/tcp` and `vrrp`
 */
export async function withFirewalld(
  hosts: Hosts,
  extras: readonly string[] = [],
  role: keyof typeof documentedPorts = 'master',
): Promise<void> {
  const script = `
for rule; do firewall-offline-cmd "$rule"; done
firewall-offline-cmd --zone=trusted --add-source=${podCidr}
systemctl enable --now --quiet firewalld
firewall-cmd --state`
  const open = [...documentedPorts[role], ...extras]
  await onEach(hosts, script, ...open.map((one) => `--add-${one.includes('/') ? 'port' : 'protocol'}=${one}`))
}

/**
 * Gives logins a proxy that, like a company's, cannot reach the cluster. NO_PROXY has the networks that kubeadm asks for.
 * @returns the variables in /etc/environment
 */
export async function withLoginProxy(hosts: Hosts): Promise<Record<string, string>> {
  const url = 'http://127.0.0.1:3128'
  const network = hosts[0].address.replace(/\d+$/, '0/24')
  const direct = `localhost,127.0.0.1,${network},10.96.0.0/12,${podCidr},.svc,.cluster.local`
  const variables = Object.entries({ http_proxy: url, https_proxy: url, no_proxy: direct }).flatMap(
    ([name, value]) => [name, name.toUpperCase()].map((spelled) => [spelled, value]),
  )
  // On Ubuntu and RHEL, sudo reads the file too.
  const script = `
printf '%s\\n' "$@" >>/etc/environment
echo 'session required pam_env.so readenv=1' >>/etc/pam.d/sudo
: >/var/log/proxy
cat >/usr/local/lib/proxy.sh <<'END'
head -n 1 >>/var/log/proxy
printf 'HTTP/1.1 403 Forbidden\\r\\nContent-Length: 0\\r\\n\\r\\n'
END`
  await onEach(hosts, script, ...variables.map(([name, value]) => `${name}="${value}"`))
  const listen = 'TCP-LISTEN:3128,bind=127.0.0.1,fork,reuseaddr'
  await startUnit(hosts, 'proxy', `ExecStart=socat ${listen} "EXEC:sh /usr/local/lib/proxy.sh"`)
  return Object.fromEntries(variables)
}

/** The requests that the proxy of `withLoginProxy` has refused. */
export const proxiedRequests = async (hosts: Hosts): Promise<string[]> =>
  (await onEach(hosts, 'sort -u /var/log/proxy')).join('').split('\r\n').filter(Boolean)

export async function withoutTar(hosts: Hosts): Promise<void> {
  await onEach(hosts, 'rm "$(command -v tar)"')
}

/** /var/lib/containerd and /var/lib/kubelet are separate mounts that stay executable, as pods need. */
export async function withNoexec(hosts: Hosts): Promise<void> {
  const commands = ['/var', '/tmp'].map(
    (path) =>
      `ExecStart=mount --rbind ${path} ${path}\nExecStart=mount -o remount,bind,noexec,nosuid ${path}`,
  )
  await startUnit(hosts, 'noexec', `Type=oneshot\nRemainAfterExit=yes\n${commands.join('\n')}`)
}

export interface Mirror {
  /** `HOST IMAGE` for each blob that was sent. */
  pulls: Set<string>
  close(): void
}

/**
 * Serves the Kubernetes images from this process, only to clients with a bearer token. Calls `allowOnBridge`.
 * @param removed components whose images the hosts lose, so that they must pull them
 */
export async function withMirror(home: Home, hosts: Hosts, removed = ['kube-scheduler']): Promise<Mirror> {
  const kubernetesVersion = kubernetes.defaultVersion
  const { imagesDir } = await resolveAssets({ kubernetesVersion, cache: home.cache, report: silent })
  const [token, pulls] = [randomUUID(), new Set<string>()]
  async function answer({ url = '', headers, method, socket }: IncomingMessage, response: ServerResponse) {
    if (url.startsWith('/token')) return response.end(JSON.stringify({ token, access_token: token }))
    const challenge = { 'www-authenticate': `Bearer realm="http://${headers.host}/token",service="mirror"` }
    if (headers.authorization !== `Bearer ${token}`) return response.writeHead(401, challenge).end()
    const [, image, kind, reference] = /([\w-]+)\/(manifests|blobs)\/([^?]+)/.exec(url) ?? []
    const archive = join(imagesDir, `${image}.tar`)
    const index = await readTarIndex(archive)
    const entry = (path: string) => {
      const { offset, size } = defined(index.get(path), path)
      return { size, read: () => createReadStream(archive, { start: offset, end: offset + size - 1 }) }
    }
    const [manifest] = JSON.parse(await text(entry('index.json').read())).manifests
    const digest = kind === 'blobs' ? reference : manifest.digest
    const { size, read } = entry(`blobs/${digest.replace(':', '/')}`)
    const type = kind === 'blobs' ? 'application/octet-stream' : manifest.mediaType
    response.writeHead(200, { 'content-type': type, 'content-length': size, 'docker-content-digest': digest })
    if (method === 'HEAD') return response.end()
    if (kind === 'blobs')
      pulls.add(`${hosts.find(({ address }) => address === socket.remoteAddress)?.name} ${image}`)
    return read().pipe(response)
  }
  const server = createServer((request, response) => {
    answer(request, response).catch(() => response.writeHead(404).end())
  }).listen(0, hosts[0].address.replace(/\d+$/, '1'))
  await once(server.unref(), 'listening')
  const { address, port } = server.address() as AddressInfo
  await allowOnBridge(home, port)
  const script = `
mkdir -p ${registriesFolder}/_default
echo 'server = "http://${address}:${port}"' >${registriesFolder}/_default/hosts.toml
images() { ctr --namespace=k8s.io images "$@"; }
for name; do
  digest=$(images list | awk -v name="/$name:" 'index($1, name) { print $3; exit }')
  images remove --sync $(images list --quiet "target.digest==$digest")
done`
  await onEach(hosts, script, ...removed)
  return { pulls, close: () => server.close().closeAllConnections() }
}
