import { command } from '../../../agent/command.ts'
import { criSocket, type KubeadmInput, kubeadm } from './kubeadm.ts'

const pullTimeoutMs = 15 * 60_000

/**
 * Gets images before their pods have to start.
 * @param images default: those of kubeadm's configuration. A node keeps the sandbox image that its runtime wants.
 */
export async function pullImages({
  images,
  ...input
}: KubeadmInput & { images?: readonly string[] }): Promise<void> {
  const listed = images ?? (await kubeadm(['config', 'images', 'list'], input)).split('\n')
  const wanted = listed.filter((image) => image !== '' && !image.includes('/pause:'))
  const socket = await criSocket()
  const crictl = (...words: string[]): Promise<string> =>
    command('crictl', [...(socket ? [`--runtime-endpoint=${socket}`] : []), ...words], {
      timeoutMs: pullTimeoutMs,
    })
  if (await crictl('version').catch(() => undefined)) {
    for (const image of wanted) await crictl('inspecti', '--quiet', image).catch(() => crictl('pull', image))
    return
  }
  const present = await command('ctr', ['--namespace=k8s.io', 'images', 'list', '--quiet']).catch(
    () => undefined,
  )
  // containerd lists `busybox` as docker.io/library/busybox:latest.
  const isPresent = (image: string): boolean =>
    (present ?? '')
      .split('\n')
      .some((one) => [image, `${image}:latest`].some((name) => `/${one}`.endsWith(`/${name}`)))
  if (wanted.every(isPresent)) return
  await kubeadm(['config', 'images', 'pull'], input).catch((error: unknown) => {
    // A host that cannot list its images may have them all.
    if (present !== undefined) throw error
  })
}
