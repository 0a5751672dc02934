import type { Command } from 'commander'
import { partitionOf } from '../../aws/endpoints.ts'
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
    .option('--region <region>', 'needed in China and GovCloud (default: AWS_REGION)')
    .action(
      async ({ bucket, region = cli.io.env['AWS_REGION'] ?? '' }: { bucket: string; region?: string }) => {
        const { operatorPolicy } = await import('../../clouds/aws/policy.ts')
        cli.data(`${JSON.stringify(operatorPolicy(bucket, partitionOf(region)), null, 2)}\n`)
      },
    )
}
