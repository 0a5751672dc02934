import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { execa } from 'execa'
import { architecture } from '../../../src/assets/architecture.ts'
import { sha256OfFile } from '../../../src/base/exec/local.ts'

/**
 * Writes an image into `dir`, in the format of `docker save`.
 * @param layers the folder of each layer, by the layer's file name
 * @param unused tar patterns of the files to leave out
 * @param settings the image's own `Env` and `Entrypoint`
 */
export async function writeFolderImage(
  dir: string,
  reference: string,
  layers: Record<string, string>,
  unused: readonly string[],
  settings: { Env?: string[]; Entrypoint?: string[] } = {},
): Promise<string> {
  const digests: string[] = []
  for (const [name, from] of Object.entries(layers)) {
    await execa('tar', ['-cf', join(dir, name), ...unused.map((one) => `--exclude=${one}`), '-C', from, '.'])
    digests.push(`sha256:${await sha256OfFile(join(dir, name))}`)
  }
  const config = {
    architecture: architecture(),
    os: 'linux',
    config: { Env: ['PATH=/usr/sbin:/usr/bin:/sbin:/bin'], ...settings },
    rootfs: { type: 'layers', diff_ids: digests },
  }
  const manifest = [{ Config: 'config.json', RepoTags: [reference], Layers: Object.keys(layers) }]
  writeFileSync(join(dir, 'config.json'), JSON.stringify(config))
  writeFileSync(join(dir, 'manifest.json'), JSON.stringify(manifest))
  const members = ['manifest.json', 'config.json', ...Object.keys(layers)]
  await execa('tar', ['-cf', 'image.tar', '--remove-files', ...members], { cwd: dir })
  return join(dir, 'image.tar')
}
