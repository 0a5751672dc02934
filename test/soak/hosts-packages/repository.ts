import { createReadStream, existsSync } from 'node:fs'
import { copyFile, mkdir, rm, stat, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { basename, dirname, join } from 'node:path'
import { architecture } from '../../../src/assets/architecture.ts'
import { localHost, sha256OfFile } from '../../../src/base/exec/local.ts'
import { kubeletDropIn, kubeletUnit } from '../../e2e/support/plain-host.ts'

/** Each installation of kubelet adds a line: whether needrestart was suspended, and whether the node was cordoned. */
export const installations = '/var/log/kubelet-installations'

const recordInstallation = `#!/bin/sh
cordoned=$(kubectl --kubeconfig=/etc/kubernetes/kubelet.conf get node "$(uname -n)" --output='jsonpath={.spec.unschedulable}' 2>/dev/null)
echo "suspended=$NEEDRESTART_SUSPEND cordoned=$cordoned" >>${installations}
`

/** What Kubernetes' own packages have besides their program (kubernetes/release, cmd/krel/templates). */
const contents: Record<string, Record<string, string>> = {
  kubeadm: { 'usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf': kubeletDropIn },
  kubectl: {},
  kubelet: {
    'usr/lib/systemd/system/kubelet.service': kubeletUnit,
    'etc/default/kubelet': 'KUBELET_EXTRA_ARGS=\n',
    'DEBIAN/conffiles': '/etc/default/kubelet\n',
    'DEBIAN/preinst': recordInstallation,
  },
}

/** @returns its entry in the repository's list */
async function buildPackage(
  folder: string,
  name: string,
  version: string,
  programs: string,
): Promise<string> {
  const [tree, file] = [join(folder, 'tree'), join(folder, `${name}_${version}.deb`)]
  const control = `Package: ${name}\nVersion: ${version}-1.1\nArchitecture: ${architecture()}\nMaintainer: Holdfast\nDescription: ${name}\n`
  // Each version changes the file, so that dpkg would ask what to do with an edited one.
  const files = { ...contents[name], 'DEBIAN/control': control }
  if ('etc/default/kubelet' in files) files['etc/default/kubelet'] += `# ${version}\n`
  await mkdir(join(tree, 'usr/bin'), { recursive: true, mode: 0o755 })
  await copyFile(join(programs, name), join(tree, 'usr/bin', name))
  for (const [path, text] of Object.entries(files)) {
    await mkdir(dirname(join(tree, path)), { recursive: true, mode: 0o755 })
    await writeFile(join(tree, path), text, { mode: path.endsWith('preinst') ? 0o755 : 0o644 })
  }
  await localHost().run(['dpkg-deb', '--build', '-Znone', tree, file])
  await rm(tree, { recursive: true })
  return `${control}Filename: ./${basename(file)}\nSize: ${(await stat(file)).size}\nSHA256: ${await sha256OfFile(file)}\n`
}

export interface Repository {
  port: number
  /** For /etc/apt/sources.list. */
  source: string
  /** Files that it lists, but does not have. */
  withheld: Set<string>
  close(): void
}

/**
 * Serves kubeadm, kubelet and kubectl as Debian packages.
 * @param programs their folder, by version
 */
export async function startRepository(
  folder: string,
  address: string,
  programs: Record<string, string>,
): Promise<Repository> {
  const entries: string[] = []
  for (const [version, source] of Object.entries(programs))
    for (const name of Object.keys(contents)) entries.push(await buildPackage(folder, name, version, source))
  await writeFile(join(folder, 'Packages'), entries.join('\n'))
  const withheld = new Set<string>()
  const server = createServer(async ({ url = '' }, response) => {
    const [name, path] = [basename(url), join(folder, basename(url))]
    const minor = /\/v(1\.\d+)\//.exec(url)?.[1]
    if (minor && name === 'Packages')
      return response.end(entries.filter((entry) => entry.includes(`Version: ${minor}.`)).join('\n'))
    if (withheld.has(name) || !existsSync(path)) return response.writeHead(404, { 'content-length': 0 }).end()
    createReadStream(path).pipe(response.writeHead(200, { 'content-length': (await stat(path)).size }))
  })
  await new Promise<void>((resolve) => server.listen(0, address, resolve))
  const { port } = server.address() as AddressInfo
  return {
    port,
    source: `deb [trusted=yes] http://${address}:${port} ./\n`,
    withheld,
    close: () => void server.close(),
  }
}
