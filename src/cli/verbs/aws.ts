import type { Command } from 'commander'
import type { Cli } from '../context.ts'

export function registerAws(program: Command, cli: Cli): void {
  const aws = program
    .command('aws')
    .description('Prepare an AWS account.')
    .addHelpText('after', '\nExamples:\n  holdfast aws iam-policy --bucket my-state >policy.json')
  aws
    .command('iam-policy')
    .description('Print the permissions needed to create, change and delete clusters.')
    .addHelpText(
      'after',
      `
Name the state store's bucket to limit the permissions for S3 to it.

Examples:
  holdfast aws iam-policy --bucket my-state >policy.json
  aws iam create-policy --policy-document file://policy.json --policy-name holdfast`,
    )
    .option('--bucket <name>', 'bucket of the state store', '*')
    .action(async ({ bucket }: { bucket: string }) => {
      const { operatorPolicy } = await import('../../clouds/aws/policy.ts')
      cli.data(`${JSON.stringify(operatorPolicy(bucket), null, 2)}\n`)
    })
}
