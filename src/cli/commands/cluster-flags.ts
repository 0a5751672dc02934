import { Option } from 'commander'
import { kubernetes } from '../../base/constants.ts'
import { supportedRange } from '../../spec/kubernetes-version.ts'
import { NETWORKING_KINDS } from '../../spec/networking.ts'
import type { CliCommand } from '../command.ts'
import { listOption, suggesting } from '../options.ts'

/** Flags shared by `up` and `create cluster`. `declarationFromFlags` interprets them. */
export function withClusterFlags(command: CliCommand): CliCommand {
  return command
    .option('--masters <n>', 'number of masters: 1, 3, 5 or 7 (default: 3)')
    .option('--workers <n>', 'number of workers (default: 1)')
    .addOption(listOption('--zones <list>', 'availability zones (default: a,b,c)'))
    .option('--kubernetes-version <version>', `${supportedRange} (default: ${kubernetes.defaultVersion})`)
    .addOption(
      suggesting(new Option('--networking <kind>', 'pod network (default: vxlan)'), NETWORKING_KINDS),
    )
    .option('--pod-cidr <cidr>', 'pod CIDR')
    .option('--service-cidr <cidr>', 'Service CIDR')
    .option('--network-cidr <cidr>', 'machine network CIDR')
    .addOption(egressOption())
}

export const egressOption = (): Option =>
  suggesting(new Option('--egress <kind>', 'whether machines can reach the internet (default: nat)'), [
    'none',
    'nat',
  ])

/** kops' flags, in both their `master` and `control-plane` spellings. */
export function withKopsFlags(command: CliCommand): CliCommand {
  const same = (flags: string) =>
    (flags.endsWith('<list>') ? listOption(flags, 'alias') : new Option(flags, 'alias')).hideHelp()
  return command
    .option('--cloud <cloud>', 'cloud provider, such as local or aws (default: depends on the zones)')
    .addOption(listOption('--master-zones <list>', 'zones for masters, one in each'))
    .addOption(same('--control-plane-zones <list>'))
    .option('--master-count <n>', 'number of masters, spread over the master zones')
    .addOption(same('--control-plane-count <n>'))
    .option('--node-count <n>', 'number of workers')
    .option('--master-size <type>', 'master machine type')
    .addOption(same('--control-plane-size <type>'))
    .addOption(
      listOption('--node-size <type>', 'worker machine type; several create a mixed instances group'),
    )
    .option('--master-volume-size <GiB>', 'master root volume size (default: 32)')
    .addOption(same('--control-plane-volume-size <GiB>'))
    .option('--node-volume-size <GiB>', 'worker root volume size (default: 32)')
    .addOption(listOption('--master-security-groups <list>', 'additional security groups for masters'))
    .addOption(same('--control-plane-security-groups <list>'))
    .addOption(listOption('--node-security-groups <list>', 'additional security groups for workers'))
    .addOption(
      suggesting(new Option('--topology <kind>', 'whether machines have public addresses'), [
        'public',
        'private',
      ]),
    )
    .option('--dns-zone <zone>', 'Route 53 hosted zone for the api.NAME record')
    .addOption(
      suggesting(new Option('--dns <kind>', 'whether that zone is public or private'), [
        'public',
        'private',
        'none',
      ]),
    )
    .addOption(
      listOption('--cloud-labels <labels>', 'cloud resource tags, such as "Team=Dev,Owner=John Doe"'),
    )
    .option('--image <image>', 'machine OS image')
    .option('--vpc <id>', 'an existing VPC (default: a new one)')
    .addOption(same('--network-id <id>'))
    .addOption(listOption('--subnets <list>', 'subnets in that VPC for machines'))
    .addOption(listOption('--utility-subnets <list>', 'public subnets for the load balancer and the bastion'))
    .addOption(listOption('--api-access <list>', 'CIDRs allowed to reach the Kubernetes API externally'))
    .addOption(listOption('--ssh-access <list>', 'CIDRs allowed to use SSH; creates a bastion'))
    .addOption(
      listOption('--admin-access <list>', 'CIDRs for both the API and SSH; does not create a bastion'),
    )
    .option('--bastion', 'create a bastion')
    .option('--no-bastion', 'let --ssh-access reach the machines directly')
    .option('--ssh-public-key <file>', 'SSH public key')
    .option('--ssh-key-name <name>', 'EC2 key pair for SSH')
    .option('--discovery-store <url>', 'public bucket that enables IAM roles for service accounts')
}
