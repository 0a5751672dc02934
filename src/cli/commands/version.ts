import type { Command } from 'commander'
import { kubernetes } from '../../base/constants.ts'
import { version as ownVersion } from '../../base/version.ts'
import { supportedRange } from '../../spec/kubernetes-version.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { optionsOf, withCommonOptions, withOutput } from '../options.ts'
import { printData } from '../print.ts'

export function registerVersion(program: Command, cli: Cli): void {
  const version = program.command('version').description('Show the versions of Holdfast and of what it runs.')
  withOutput(withCommonOptions(version))
    .addHelpText('after', '\nExamples:\n  holdfast version\n  holdfast version -o json')
    .action((_: unknown, self: Command) => {
      const { output } = optionsOf<CommonOptions>(self)
      const holdfast = ownVersion
      const versions = {
        holdfast,
        kubernetes: kubernetes.supportedVersions,
        kubernetesMinors: kubernetes.minorVersions,
        node: process.versions.node,
      }
      if (output === 'json' || output === 'yaml') return printData(cli, versions, output)
      cli.io.out(
        `holdfast ${holdfast}\nkubernetes ${kubernetes.supportedVersions.join(', ')} (and by download ${supportedRange})\nnode ${process.versions.node}\n`,
      )
    })
}
