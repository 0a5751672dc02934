import { resolve } from 'node:path'
import type { Command } from 'commander'
import type { Cli, CommonOptions } from '../context.ts'
import { optionsOf, withCommonOptions } from '../options.ts'

const examples = `
In the local cloud, machines that are created later get it too.

Examples:
  holdfast load image my-app:1
  holdfast load image my-app.tar
  holdfast load image unnamed.tar --tag my-app:1`

export function registerLoad(program: Command, cli: Cli): void {
  const load = program
    .command('load')
    .description('Load your own images into a cluster.')
    .addHelpText('after', examples)
  const image = load
    .command('image <IMAGE>')
    .description('Load an image from docker, podman, containerd or an archive into every machine.')
    .option('--tag <name>', 'name for an archive that does not name its image')
    .addHelpText('after', examples)
  withCommonOptions(image).action(async (source: string, _: unknown, self: Command) => {
    const options = optionsOf<CommonOptions & { tag?: string }>(self)
    const name = await cli.clusterName(undefined, options)
    const { loadImage } = await import('../../operations/machines/load-image.ts')
    const result = await cli.operateOn(options, name, (operation, cluster) =>
      loadImage(operation, cluster, { source, path: resolve(cli.io.cwd, source), tag: options.tag }),
    )
    const machines = result.machines === 1 ? '1 machine' : `${result.machines} machines`
    cli.io.out(`${result.images.join(', ')}: loaded into ${machines} of ${name}.\n`)
  })
}
