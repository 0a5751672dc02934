import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll } from 'vitest'
import { sh } from '../../e2e/support/administrator.ts'
import { hostBed } from '../../e2e/support/host-bed.ts'
import { allowOnBridge, type TestHost } from '../../e2e/support/ssh-hosts.ts'
import { type Repository, startRepository } from './repository.ts'

/** As Kubernetes' instructions say. */
export const aptInstall = (host: TestHost, version: string, ...names: string[]): Promise<string> =>
  sh(
    host,
    `apt-get install --yes --allow-change-held-packages -o Dpkg::Options::=--force-confold ${names.map((name) => `${name}=${version}-*`).join(' ')}
apt-mark hold "$@"`,
    ...names,
  )

/** The hosts reach no registry. */
export async function importImages(host: TestHost, folder: string, names = /./): Promise<void> {
  for (const file of (await readdir(folder)).filter((one) => one.endsWith('.tar') && names.test(one))) {
    await host.host.upload(join(folder, file), '/root/image.tar')
    await sh(host, 'ctr --namespace=k8s.io images import /root/image.tar; rm /root/image.tar')
  }
}

export const workerImages = /^(kube-proxy|coredns|metrics|pause)/

/**
 * The one line that Debian's configuration needs here. Without CAP_SYS_RESOURCE, which some containers lack, runc could not
 * start a sandbox.
 */
const allowInContainer = `
sed -i '/grpc.v1.cri"]$/a restrict_oom_score_adj = true' /etc/containerd/config.toml
systemctl restart containerd`

/** Hosts as people set them up: Debian's containerd and its configuration, and Kubernetes from an apt repository. */
export function packagedBed(letters: string) {
  const bed = hostBed(letters, 'packaged')
  let repository: Repository | undefined
  afterAll(() => repository?.close())
  /**
   * Offers these versions, and installs the first.
   * @param programs their folder, by version
   * @param hasMinors the hosts use a repository with only the first's minor version, like Kubernetes' own
   */
  async function install(programs: Record<string, string>, { hasMinors = false } = {}): Promise<Repository> {
    const [first = ''] = Object.keys(programs)
    const path = hasMinors ? `/v${first.replace(/\.\d+$/, '')}/deb/` : ''
    const started = await startRepository(await bed.newFolder(), bed.address(1), programs)
    repository = started
    await allowOnBridge(bed.home, started.port)
    await Promise.all(
      bed.hosts.map(async (one) => {
        await one.host.writeFile('/etc/apt/sources.list', started.source.replace(' ./', `${path} ./`), {
          mode: 0o644,
        })
        await sh(one, `${allowInContainer}\napt-get update`)
        await aptInstall(one, first, 'kubelet', 'kubeadm', 'kubectl')
        await sh(one, 'systemctl daemon-reload; systemctl enable --now --quiet kubelet')
      }),
    )
    return started
  }
  return { bed, install }
}
