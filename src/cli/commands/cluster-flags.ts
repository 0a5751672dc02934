import { Option } from 'commander'
import { kubernetes } from '../../base/constants.ts'
import { NETWORKING_KINDS } from '../../spec/networking.ts'
import type { CliCommand } from '../command.ts'
import { listOption, suggesting } from '../options.ts'

/** Flags shared by `up` and `create cluster`. `declarationFromFlags` interprets them. */
export function withClusterFlags(command: CliCommand): CliCommand {
  return command
    .option('--masters <n>', 'masters: 1, 3 or 5 (default: 3)')
    .addOption(new Option('--control-planes <n>', 'the same').hideHelp())
    .option('--workers <n>', 'workers (default: 1)')
    .addOption(listOption('--zones <list>', 'zones of the cluster (default: a,b,c)'))
    .addOption(
      suggesting(
        new Option(
          '--kubernetes-version <version>',
          `version of Kubernetes (default: ${kubernetes.defaultVersion})`,
        ),
        kubernetes.supportedVersions,
      ),
    )
    .addOption(
      suggesting(new Option('--networking <kind>', 'pod network (default: vxlan)'), NETWORKING_KINDS),
    )
    .option('--pod-cidr <range>', 'addresses of pods')
    .option('--service-cidr <range>', 'addresses of services')
    .option('--network-cidr <range>', 'addresses of machines')
    .addOption(egressOption())
}

export const egressOption = (): Option =>
  suggesting(new Option('--egress <kind>', 'whether machines can reach the internet (default: nat)'), [
    'none',
    'nat',
  ])

/** kops' additional names, with the old and the new word for a master. */
export function withKopsFlags(command: CliCommand): CliCommand {
  const same = (flags: string) =>
    (flags.endsWith('<list>') ? listOption(flags, 'the same') : new Option(flags, 'the same')).hideHelp()
  return command
    .option('--cloud <cloud>', 'where to create it, such as local or aws (default: depends on the zones)')
    .addOption(listOption('--master-zones <list>', 'a master in each of these zones'))
    .addOption(same('--control-plane-zones <list>'))
    .option('--master-count <n>', 'number of masters, spread over the master zones')
    .addOption(same('--control-plane-count <n>'))
    .option('--node-count <n>', 'workers')
    .option('--master-size <type>', 'machine type of masters')
    .addOption(same('--control-plane-size <type>'))
    .addOption(
      listOption('--node-size <type>', 'machine type of workers; several make a group of mixed instances'),
    )
    .option('--master-volume-size <GiB>', 'root disk of masters (default: 32)')
    .addOption(same('--control-plane-volume-size <GiB>'))
    .option('--node-volume-size <GiB>', 'root disk of workers (default: 32)')
    .addOption(listOption('--master-security-groups <list>', 'additional security groups of masters'))
    .addOption(same('--control-plane-security-groups <list>'))
    .addOption(listOption('--node-security-groups <list>', 'additional security groups of workers'))
    .addOption(
      suggesting(new Option('--topology <kind>', 'whether machines have public addresses'), [
        'public',
        'private',
      ]),
    )
    .option('--dns-zone <zone>', 'zone of Route 53 that gets the record api.NAME')
    .addOption(
      suggesting(new Option('--dns <kind>', 'whether that zone is public or private'), [
        'public',
        'private',
        'none',
      ]),
    )
    .addOption(listOption('--cloud-labels <labels>', 'for example "Team=Dev,Owner=John Doe"'))
    .option('--image <image>', 'operating system image of machines')
    .option('--vpc <id>', 'an existing VPC (default: a new one)')
    .addOption(same('--network-id <id>'))
    .addOption(listOption('--subnets <list>', 'subnets of that VPC for machines'))
    .addOption(
      listOption('--utility-subnets <list>', 'its public subnets for the load balancer and the bastion'),
    )
    .addOption(listOption('--api-access <list>', 'ranges that may reach the Kubernetes API from outside'))
    .addOption(listOption('--ssh-access <list>', 'ranges that may use SSH; creates a bastion'))
    .addOption(listOption('--admin-access <list>', 'ranges for both the API and SSH; creates no bastion'))
    .option('--bastion', 'create a bastion')
    .option('--no-bastion', 'let --ssh-access reach the machines directly')
    .option('--ssh-public-key <file>', 'public key for SSH')
    .option('--ssh-key-name <name>', 'EC2 key pair for SSH')
    .option('--discovery-store <url>', 'public bucket that lets service accounts have IAM roles')
}
