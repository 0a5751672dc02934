import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { architecture } from '../../../src/assets/architecture.ts'
import { binariesRecipe, binariesRoot } from '../../../src/assets/debian/binaries.ts'
import { type GoBuild, goBuild, goIngredients } from '../../../src/assets/go-build.ts'
import { layerOf } from '../../../src/assets/images.ts'
import { listTree } from '../../../src/assets/manifest.ts'
import { writeImage } from '../../../src/assets/oci-image.ts'
import { sh } from '../../e2e/support/administrator.ts'
import type { TestHost } from '../../e2e/support/ssh-hosts.ts'
import { folderOf } from '../charts/support.ts'
import { writeOlderImages } from '../hosts/oldest-version.ts'

/** What clusters from before Kubernetes 1.31 need, and the newer test hosts lack. */

const libraries = `/usr/lib/${architecture() === 'amd64' ? 'x86_64' : 'aarch64'}-linux-gnu`
const extensions = 'standard tcp udp comment conntrack mark MARK addrtype statistic recent DNAT MASQUERADE'

const iptablesRecipe = binariesRecipe(
  {
    name: 'test-iptables',
    title: 'iptables',
    suite: 'bookworm',
    packages: ['iptables', 'conntrack'],
    programs: [
      ...['xtables-nft-multi', 'conntrack'].map((name) => `/usr/sbin/${name}`),
      ...[...extensions.split(' ').map((name) => `xt_${name}`), 'ipt_REJECT'].map(
        (name) => `${libraries}/xtables/lib${name}.so`,
      ),
    ],
  },
  architecture(),
)

const image = async (folder: string, name: string, tag: string, files: (readonly [string, string])[]) =>
  writeImage(
    {
      reference: `registry.k8s.io/${name}:${tag}`,
      architecture: architecture(),
      layer: await layerOf(files),
    },
    join(folder, `${name}.tar`),
  )

/** Writes the images of a version, with a kube-proxy for iptables, kubeadm's default. @returns the folder with its programs */
export async function writeOldImages(
  kubernetes: string,
  coredns: string,
  cache: string,
  folder: string,
): Promise<string> {
  const programs = await writeOlderImages({ kubernetes, coredns, pause: '3.6' }, cache, folder)
  const root = binariesRoot(await folderOf(iptablesRecipe))
  await image(folder, 'kube-proxy', `v${kubernetes}`, [
    ...listTree(root).map(({ path }) => [path, join(root, path)] as const),
    ...['', '-save', '-restore'].map(
      (end) => [`usr/sbin/iptables${end}`, join(root, 'usr/sbin/xtables-nft-multi')] as const,
    ),
    ['usr/local/bin/kube-proxy', join(programs, 'kube-proxy')],
  ])
  return programs
}

export const oldEtcdVersion = /etcd\/server\/v3 v(\S+)/.exec(
  readFileSync(join(import.meta.dirname, 'module/go.mod'), 'utf8'),
)[1]

const oldEtcd: GoBuild = {
  module: join(import.meta.dirname, 'module'),
  packages: ['go.etcd.io/etcd/server/v3', 'go.etcd.io/etcd/etcdctl/v3'],
  renames: { server: 'etcd' },
}

/** Its etcdctl cannot bump a revision. */
export async function writeOldEtcdImage(folder: string): Promise<void> {
  const programs = await folderOf({
    name: 'test-old-etcd',
    version: oldEtcdVersion,
    title: `etcd ${oldEtcdVersion}`,
    ingredients: goIngredients(oldEtcd),
    build: (dir, making) => goBuild(oldEtcd, dir, making),
  })
  const files = ['etcd', 'etcdctl'].map((name) => [`usr/local/bin/${name}`, join(programs, name)] as const)
  await image(folder, 'etcd', `${oldEtcdVersion}-0`, files)
}

/** Answers the calls of kubeadm 1.30 and older. Like the hosts, it reaches no registry. */
const crictl = `#!/bin/sh
for word; do last=$word; done
case " $* " in
*" info "*) ctr version >/dev/null ;;
*" inspecti "* | *" pull "*) ctr --namespace=k8s.io images list --quiet | grep -qxF "$last" ;;
*) exit 1 ;;
esac
`

/** @param aliases other tags for the images that the host has, by image */
export async function prepareOldHost(host: TestHost, aliases: Record<string, string[]>): Promise<void> {
  await host.host.writeFile('/usr/bin/crictl', crictl, { mode: 0o755 })
  for (const [source, tags] of Object.entries(aliases))
    await sh(
      host,
      'ctr --namespace=k8s.io images tag --force "$@"',
      ...[source, ...tags.map((tag) => source.replace(/:.*/, `:${tag}`))].map(
        (one) => `registry.k8s.io/${one}`,
      ),
    )
}

/** For `kubeadmCluster`. */
export function inV1beta3(document): void {
  if (document.kind === 'KubeProxyConfiguration') document.mode = 'iptables'
  if (document.kind === 'KubeletConfiguration') document.failCgroupV1 = undefined
  document.apiVersion = document.apiVersion.replace('v1beta4', 'v1beta3')
  const { nodeRegistration } = document
  if (nodeRegistration)
    nodeRegistration.kubeletExtraArgs = { 'node-ip': nodeRegistration.kubeletExtraArgs[0].value }
  if (document.kind !== 'ClusterConfiguration') return
  document.imageRepository = 'registry.k8s.io'
  document.apiServer = { extraArgs: { 'event-ttl': '2h' } }
}
