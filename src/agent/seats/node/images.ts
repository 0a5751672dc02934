import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { architecture } from '../../../assets/architecture.ts'
import { pinnedImage } from '../../../base/constants.ts'
import { messageOf } from '../../../base/errors.ts'
import { keys } from '../../../state/store/keys.ts'
import { masterImagesFormat } from '../../../state/store/master-images.ts'
import { command } from '../../command.ts'
import { type AgentContext, folders } from '../../context.ts'
import { readIfThere, writeDurably } from '../../files.ts'

const done = join(folders.state, 'images.json')
const firstPauseMs = 1_000
const maxBackoffMs = 60_000

/**
 * Imports image archives that users loaded before this machine existed. Each is imported once, and pinned.
 * @action boot-machine
 */
export async function loadImages(context: AgentContext): Promise<void> {
  const imported = new Set(JSON.parse((await readIfThere(done)) ?? '[]') as string[])
  const archives = (await readdir(folders.images).catch(() => [])).filter((name) => name.endsWith('.tar'))
  await untilImported(
    archives.filter((name) => !imported.has(name)),
    async (name) => {
      const archive = join(folders.images, name)
      // The image's name, if the archive does not contain it.
      const image = await readIfThere(`${archive}.name`)
      const naming = image === undefined ? [] : ['--index-name', image]
      await command(
        'ctr',
        [
          '--namespace',
          'k8s.io',
          'images',
          'import',
          '--local',
          `--label=${pinnedImage}`,
          ...naming,
          archive,
        ],
        {
          timeoutMs: 300_000,
        },
      )
      imported.add(name)
      await writeDurably(done, JSON.stringify([...imported]))
    },
    (reason) => context.reportWaiting('images', reason),
  )
}

/**
 * Imports the images that the cloud keeps for masters. No registry has them, so kubelet must never remove them.
 * @action boot-machine
 */
export async function loadMasterImages({
  identity,
  provider: { download },
  store,
  reportWaiting,
}: AgentContext): Promise<void> {
  if (!download || identity.role !== 'master') return
  const key = keys.masterImages(identity.cluster)
  const [archive, mark] = [join(folders.state, 'master-image.tar'), join(folders.state, 'master-images.done')]
  const importAll = async (): Promise<void> => {
    const stored = await store.get(key)
    if (!stored || stored.value === (await readIfThere(mark))) return
    const { archives, architecture: builtFor = architecture() } = masterImagesFormat.parse(stored.value, key)
    if (builtFor !== architecture()) return
    for (const sha256 of archives) {
      await download(sha256, archive)
      if (!(await command('sha256sum', [archive])).startsWith(`${sha256} `))
        throw new Error(`${sha256} is corrupt`)
      const args = [
        '--namespace=k8s.io',
        'images',
        'import',
        '--local',
        '--sync-fs',
        `--label=${pinnedImage}`,
      ]
      await command('ctr', [...args, archive], { timeoutMs: 300_000 })
      await rm(archive)
    }
    await writeDurably(mark, stored.value)
  }
  await untilImported([key], importAll, (reason) => reportWaiting('images of masters', reason))
}

/**
 * Never gives up, because a machine without egress cannot get the image elsewhere. A failing import does not delay
 * the others.
 */
export async function untilImported(
  names: readonly string[],
  importOne: (name: string) => Promise<void>,
  reportWaiting: (reason: string | undefined) => void,
  pause: (ms: number) => Promise<unknown> = sleep,
): Promise<void> {
  let left = names
  for (let ms = firstPauseMs; left.length > 0; ms = Math.min(2 * ms, maxBackoffMs)) {
    const failed = new Map<string, string>()
    for (const name of left) {
      await importOne(name).catch((error: unknown) => failed.set(name, messageOf(error)))
    }
    left = [...failed.keys()]
    reportWaiting(
      left.length > 0 ? [...failed].map(([name, why]) => `${name}: ${why}`).join('; ') : undefined,
    )
    if (left.length > 0) await pause(ms)
  }
}

/** False if containerd cannot be queried. */
export const lacksImage = (image: string): Promise<boolean> =>
  command('ctr', ['--namespace', 'k8s.io', 'images', 'list', '--quiet'], { timeoutMs: 10_000 }).then(
    (names) => !names.split('\n').includes(image),
    () => false,
  )
