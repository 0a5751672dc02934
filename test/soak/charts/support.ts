import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { execa } from 'execa'
import { etcdRecipe, helmRecipe, kubernetesRecipe } from '../../../src/assets/catalog.ts'
import { obtain, type Recipe } from '../../../src/assets/recipe.ts'
import { assetContext } from '../../../src/assets/resolve.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { kubeApi } from '../../../src/kube/api/api.ts'
import { issueCertificate } from '../../../src/state/pki/certificates.ts'
import type { ClusterPki } from '../../../src/state/pki/cluster-pki.ts'
import { renderKubeconfig } from '../../../src/state/pki/kubeconfig.ts'
import { home } from '../../e2e/support/place.ts'
import { eventually } from '../../e2e/support/wait.ts'

/** From the cache, or built. Tests ask no official site. */
export async function folderOf(recipe: Recipe): Promise<string> {
  const context = await assetContext({ cache: home().cache, report: () => {}, sites: false })
  return (await obtain(recipe, context)).dir
}

export const helmBinary = async (): Promise<string> => join(await folderOf(helmRecipe()), 'helm')

export const freePort = (): Promise<number> =>
  new Promise((resolve) => {
    const server = createServer().listen(0, '127.0.0.1', () => {
      const { port } = server.address() as AddressInfo
      server.close(() => resolve(port))
    })
  })

const serve = (program: string, words: string[]) =>
  execa(program, words, { reject: false, stdio: 'ignore', killSignal: 'SIGKILL' })

/** A name in the apiserver's certificate that only a tunnel leads to. */
export const hiddenName = 'api.invalid'

/** etcd and an apiserver on loopback. No controller runs, so no pod starts. */
export async function startApi(
  dir: string,
  { ca, serviceAccount }: ClusterPki,
  flags: readonly string[] = [],
  programs: { etcd?: string; apiserver?: string } = {},
) {
  const versions = componentVersions(kubernetes.defaultVersion)
  const [port, client, peer] = [await freePort(), await freePort(), await freePort()]
  const file = (name: string, text: string): string => {
    writeFileSync(join(dir, name), text)
    return join(dir, name)
  }
  const names = { ipAddresses: ['127.0.0.1'], dnsNames: [hiddenName] }
  const serving = await issueCertificate(ca, { commonName: 'api', usages: 'server', ...names })
  const etcd = `http://127.0.0.1:${client}`
  const servers = [
    serve(programs.etcd ?? join(await folderOf(etcdRecipe(versions)), 'etcd'), [
      `--data-dir=${join(dir, 'etcd')}`,
      `--listen-client-urls=${etcd}`,
      `--advertise-client-urls=${etcd}`,
      `--listen-peer-urls=http://127.0.0.1:${peer}`,
      '--unsafe-no-fsync',
    ]),
    serve(programs.apiserver ?? join(await folderOf(kubernetesRecipe(versions)), 'kube-apiserver'), [
      `--etcd-servers=${etcd}`,
      '--bind-address=127.0.0.1',
      '--advertise-address=127.0.0.1',
      '--endpoint-reconciler-type=none',
      `--secure-port=${port}`,
      '--allow-privileged',
      '--service-cluster-ip-range=10.96.0.0/24',
      // No controller would remove its finalizer from claims.
      '--disable-admission-plugins=StorageObjectInUseProtection',
      `--client-ca-file=${file('ca.crt', ca.certPem)}`,
      `--tls-cert-file=${file('api.crt', serving.certPem)}`,
      `--tls-private-key-file=${file('api.key', serving.keyPem)}`,
      '--service-account-issuer=https://kubernetes.default.svc',
      `--service-account-key-file=${file('sa.pub', serviceAccount.publicPem)}`,
      `--service-account-signing-key-file=${file('sa.key', serviceAccount.privatePem)}`,
      ...flags,
    ]),
  ]
  const user = await issueCertificate(ca, {
    commonName: 'user',
    organizations: ['system:masters'],
    usages: 'client',
  })
  const server = `https://127.0.0.1:${port}`
  const api = kubeApi({ server, ca: ca.certPem, cert: user.certPem, key: user.keyPem, timeoutMs: 30_000 })
  const entry = { cluster: 'bare', user: 'user', context: 'bare', server, caPem: ca.certPem, ...user }
  const stop = async () => {
    api.close()
    for (const one of servers) one.kill()
    await Promise.all(servers)
  }
  await eventually('the apiserver is ready', 240_000, () => api.rawGet('/readyz')).catch(async (error) => {
    await stop()
    throw error
  })
  return { api, port, etcd, kubeconfig: file('kubeconfig', renderKubeconfig(entry)), stop }
}

/** Debian's registry on loopback. Installing the package would start one on every address. */
export async function startRegistry(dir: string, htpasswd: string) {
  mkdirSync(dir)
  await execa('apt-get', ['download', 'docker-registry'], { cwd: dir })
  await execa('dpkg-deb', ['--extract', readdirSync(dir)[0] ?? '', 'root'], { cwd: dir })
  const host = `127.0.0.1:${await freePort()}`
  writeFileSync(join(dir, 'htpasswd'), htpasswd)
  const settings = {
    version: '0.1',
    storage: { inmemory: {} },
    http: { addr: host },
    auth: { htpasswd: { realm: 'charts', path: join(dir, 'htpasswd') } },
  }
  writeFileSync(join(dir, 'registry.yml'), JSON.stringify(settings))
  const server = serve(join(dir, 'root/usr/bin/docker-registry'), ['serve', join(dir, 'registry.yml')])
  await eventually('the registry answers', 60_000, () => fetch(`http://${host}/`))
  return { host, stop: () => server.kill() }
}
