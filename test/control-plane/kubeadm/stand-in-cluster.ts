import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:https'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import * as paths from '../../../src/control-plane/kubeadm/host/paths.ts'
import { writeRevision, writeSpecCache } from '../../../src/control-plane/kubeadm/host/revision.ts'
import { settingsFormat } from '../../../src/control-plane/kubeadm/host/settings.ts'
import { ownApiserver } from '../../../src/core/plan/api-route.ts'
import { masterManifests } from '../../../src/core/plan/host-node.ts'
import { certificateFiles, inKubernetes, kubeletPaths } from '../../../src/kube/kubeadm/paths.ts'
import { createAuthority, issueCertificate } from '../../../src/state/pki/certificates.ts'
import { renderKubeconfig } from '../../../src/state/pki/kubeconfig.ts'
import { openFileStore } from '../../../src/state/store/file.ts'
import { keys } from '../../../src/state/store/keys.ts'
import { bindRoot, program, writeRoot } from './fake-root.ts'
import { configurationWith, manifest } from './seen.ts'

/**
 * Three masters and some workers, for the real command line. Each host is a fake root behind a fake `ssh`, and this
 * process plays their servers. It needs network and PID namespaces of its own.
 */

const [name, server] = ['farm', 'https://api.farm.internal:6443']
const addressOf = (index: number): string => `127.0.1.${index + 1}`
const masters = [0, 1, 2].map((index) => ({ name: `host-${index}`, address: addressOf(index) }))

const authority = await createAuthority('kubernetes')
const caPem = authority.certPem
const pair = await issueCertificate(authority, {
  commonName: 'everything',
  usages: 'both',
  dnsNames: ['kubernetes', new URL(server).hostname],
  ipAddresses: ['127.0.0.1', ownApiserver, ...masters.map(({ address }) => address)],
})
const kubeconfig = renderKubeconfig({ cluster: name, user: name, context: name, server, caPem, ...pair })

/** Logs its last argument, and runs that on the host. */
const ssh = (folder: string): string => `#!/bin/sh
for word; do address=$remote remote=$word; done
[ "$1" != -G ] || exit 0
case $remote in */dev/tcp/*) echo relay ;; *) echo command ;; esac >>${folder}/log
read -r pid <${folder}/$address
exec nsenter --target $pid --mount --uts sh -c "$remote"`

interface StandIn {
  name: string
  address: string
  role: 'master' | 'node'
  annotations?: Record<string, string>
}

const revisionOf = (declaration: string) => ({
  ...{ lineage: 'one', revision: 1, author: 'test', authors: {} },
  ...{ declaration, inputs: {}, backupKeys: [] },
})

async function filesOf({ name: node, address, role }: StandIn, declaration: string) {
  const own = await issueCertificate(authority, { commonName: `system:node:${node}`, usages: 'client' })
  const settings = { node, address, role, declaration, agentSha256: '', hasAddons: false, backupKeys: [] }
  const ofMaster = [
    ...certificateFiles.map((file) => [
      inKubernetes(file),
      file.endsWith('.conf') ? kubeconfig : pair.certPem,
    ]),
    ...['ca', 'etcd/ca', 'front-proxy-ca'].map((file) => [inKubernetes(`pki/${file}.crt`), caPem]),
    ...['ca', 'etcd/ca', 'etcd/peer', 'apiserver-etcd-client'].map((file) => [
      inKubernetes(`pki/${file}.key`),
      pair.keyPem,
    ]),
    ...masterManifests.map((one) => [
      inKubernetes(`manifests/${one}.yaml`),
      manifest(one).replaceAll('10.0.0.1', address),
    ]),
    [paths.guardFile, 'ExecStartPre=/bin/sh -c "[ -d /var/lib/etcd/member ]"'],
    [paths.specFile, writeRevision(revisionOf(declaration))],
  ]
  return {
    ...Object.fromEntries(role === 'master' ? ofMaster : []),
    ...program(
      'systemctl',
      'case "$*" in *MainPID*) echo 0 ;; *ActiveState*) shift 3; for unit; do case $unit in *gateway*) echo inactive ;; *) echo active ;; esac; done ;; *) echo active ;; esac',
    ),
    ...program('kubelet', 'echo Kubernetes v1.37.3'),
    // A probe that times out would be sent again.
    ...program('timeout', '[ "$1" != -s ] || shift 2; shift; exec "$@"'),
    ...program('nft', 'echo tproxy'),
    '/etc/hosts': `${role === 'master' ? address : '127.0.0.1'} api.farm.internal\n`,
    [inKubernetes('pki/ca.crt')]: caPem,
    [kubeletPaths.kubeconfig]: `    server: ${server}\n`,
    [kubeletPaths.client]: own.certPem + own.keyPem,
    [kubeletPaths.selfSigned]: pair.certPem,
    [kubeletPaths.config]: 'kind: KubeletConfiguration\n',
    [paths.endpointFile]: '',
    [paths.balancerConfig]: masters
      .map((one) => `  server ${one.name} ${one.address === address ? ownApiserver : one.address}:6443\n`)
      .join(''),
    [paths.installedFile]: 'agent',
    [paths.statusFile]: '{}',
    [paths.settingsFile]: settingsFormat.write(settings),
  }
}

function apiAnswer({ pathname, search }: URL, hosts: readonly StandIn[]): object | string | undefined {
  const lease = (holder: string) => ({
    metadata: { name: holder, labels: { 'kubernetes.io/hostname': holder } },
    spec: { holderIdentity: holder, leaseDurationSeconds: 150, renewTime: new Date().toISOString() },
  })
  const node = ({ name, address, role, annotations }: StandIn) => ({
    metadata: {
      name,
      annotations,
      labels: role === 'master' ? { 'node-role.kubernetes.io/control-plane': '' } : {},
    },
    status: {
      conditions: [{ type: 'Ready', status: 'True' }],
      addresses: [{ type: 'InternalIP', address }],
      nodeInfo: { kubeletVersion: 'v1.37.3' },
    },
  })
  if (/(healthz|readyz)$/.test(pathname)) return 'ok'
  if (pathname.includes('ceph')) return undefined
  if (pathname.endsWith('/nodes')) return { items: hosts.map(node) }
  if (pathname.endsWith('/leases'))
    return {
      items: (search.includes('identity') ? masters : masters.slice(0, 1)).map((one) => lease(one.name)),
    }
  const configuration = configurationWith({
    controlPlaneEndpoint: new URL(server).host,
    etcd: { local: { extraArgs: [{ name: 'initial-cluster-state', value: 'existing' }] } },
  })
  return { items: [], data: { ClusterConfiguration: JSON.stringify(configuration) } }
}

/** Has the fields of a status, a member list and a hash. */
const etcdAnswer = (own: string): object => ({
  header: { cluster_id: '9', member_id: own.split('.').at(-1), revision: '5' },
  leader: '1',
  hash: 7,
  members: masters.map(({ name, address }, at) => ({
    ID: String(at + 1),
    name,
    peerURLs: [`https://${address}:2380`],
    clientURLs: [`https://${address}:2379`],
  })),
})

export async function standInCluster(
  size: number,
  main = join(import.meta.dirname, '../../../src/cli/main.ts'),
) {
  const folder = mkdtempSync(join(tmpdir(), 'stand-ins-'))
  const hosts = Array.from(
    { length: size },
    (_, at): StandIn => ({
      name: `host-${at}`,
      address: addressOf(at),
      role: masters[at] ? 'master' : 'node',
    }),
  )
  mkdirSync(join(folder, 'bin'))
  writeFileSync(join(folder, 'bin/ssh'), ssh(folder), { mode: 0o755 })
  const env = { PATH: `${folder}/bin:${process.env.PATH}`, HOME: folder, HOLDFAST_HOME: join(folder, 'home') }
  const holdfast = (words: readonly string[], flags: readonly string[] = []) =>
    promisify(execFile)(process.execPath, [...flags, main, ...words], { env })

  const spec = { cloud: 'hosts', hosts: hosts.map((host) => ({ ...host, user: 'root' })) }
  const file = join(folder, 'farm.yaml')
  writeFileSync(
    file,
    JSON.stringify({ apiVersion: 'holdfast.dev/v1', kind: 'Cluster', metadata: { name }, spec }),
  )
  await holdfast(['create', '-f', file])
  const store = openFileStore(join(env.HOLDFAST_HOME, 'store'))
  const { value: declaration } = await store.get(keys.clusterSpec(name))
  await writeSpecCache(store, name, { base: revisionOf(declaration) })

  for (const host of hosts) {
    const script = `${bindRoot}\nhostname ${host.name}; echo; exec sleep infinity`
    const root = writeRoot(await filesOf(host, declaration))
    const child = spawn('unshare', ['--mount', '--uts', 'sh', '-ec', script, 'sh', root])
    await once(child.stdout, 'data')
    writeFileSync(join(folder, host.address), `${child.pid}\n`)
  }

  const requests: string[] = []
  /** Further lists that the API serves, by path. */
  const lists: Record<string, object[]> = {}
  for (const port of [6443, 2379, 2380, 10250, 10257, 10259, 10270]) {
    const listener = createServer({ cert: pair.certPem, key: pair.keyPem }, async (request, response) => {
      await text(request)
      const url = new URL(request.url, server)
      if (port === 6443) requests.push(url.pathname)
      const items = lists[url.pathname]
      const body =
        port === 2379 ? etcdAnswer(request.socket.localAddress) : items ? { items } : apiAnswer(url, hosts)
      response.writeHead(body ? 200 : 404).end(typeof body === 'string' ? body : JSON.stringify(body))
    })
    listener.keepAliveTimeout = 0
    await once(listener.listen(port, '0.0.0.0'), 'listening')
  }

  /** @param flags for Node */
  async function validate(flags: readonly string[] = []) {
    requests.length = 0
    writeFileSync(join(folder, 'log'), '')
    const words = ['validate', 'cluster', name, '--quick', '--output=json']
    const { stdout, stderr } = await holdfast(words, flags).catch((error) => error)
    const log = readFileSync(join(folder, 'log'), 'utf8').split('\n')
    return {
      checks: JSON.parse(stdout).checks,
      stderr,
      commands: log.filter((line) => line === 'command').length,
      relays: log.filter((line) => line === 'relay').length,
      probes: requests.filter((path) => path === '/readyz').length,
    }
  }
  return { folder, hosts, lists, validate }
}
