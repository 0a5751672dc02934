/** Commands that users know from kops, kubeadm, kind and other tools, with Holdfast's equivalent. */
const commands: [words: RegExp, remedy: string][] = [
  [/^(init|bootstrap|start)\b/, 'Use `holdfast up NAME` to create a cluster and wait until it works.'],
  [/^join\b/, 'Machines join by themselves. Add workers with `holdfast up NAME --workers N`.'],
  [/^(reset|destroy)\b/, 'See `holdfast help delete` for removing a whole cluster.'],
  [/^apply\b/, 'Use `holdfast replace -f FILE`, then `holdfast update cluster NAME --yes`.'],
  [/^backup restore\b/, 'See `holdfast help backup` for the three ways to restore.'],
  [/^toolbox\b/, 'Use `holdfast validate cluster NAME` and `holdfast logs MACHINE` to look into problems.'],
  [
    /^(get|describe) (secrets?|keypairs?|sshpublickeys?)\b/,
    'Use `holdfast export kubeconfig NAME` for access.',
  ],
  [
    /^(create|delete)( secrets?\b.*)? sshpublickeys?\b/,
    'Use --ssh-public-key with `holdfast create cluster`, or set `aws.sshPublicKey` with `holdfast edit cluster`.',
  ],
  [
    /^(create|delete) secrets?\b.* dockerconfig\b/,
    'Declare logins in `registries` with `holdfast edit cluster`.',
  ],
  [/^(create|delete) (secret|keypair)s?\b/, 'Holdfast creates and renews all keys itself.'],
  [/^(promote|trust|distrust)\b/, 'See `holdfast help certs` for replacing the certificate authorities.'],
  [
    /^reconcile\b/,
    'Use `holdfast update cluster NAME --yes`, then `holdfast rolling-update cluster NAME --yes`. For a new version, `holdfast upgrade cluster` does both.',
  ],
  [/^get (nodes?|pods?|all)\b/, 'Use `holdfast kubectl get …` for objects in Kubernetes.'],
  [/^get [\w-]+\./, 'Use `holdfast get cluster NAME -o yaml` for a cluster with its groups.'],
  [/^get assets?\b/, 'Use `holdfast assets list`.'],
  [/^(describe|config|cluster-info)\b/, 'See `holdfast get` and `holdfast kubectl`.'],
]

/** @param words the commands and their arguments, without options */
export const insteadOf = (words: readonly string[]): string | undefined =>
  commands.find(([pattern]) => pattern.test(words.join(' ')))?.[1]

/** Options of kops' other commands. Those of `create cluster` are in kops-only-flags.ts. */
const options: [command: RegExp, options: string, remedy: string][] = [
  [/^validate/, '--count --interval', 'Leave it out. With --wait, the checks repeat until all of them pass.'],
  [/^validate/, '--max-unready-nodes', 'Leave it out. Every node has to be ready.'],
  [
    /^update/,
    '--target --out',
    'Leave it out. Holdfast deploys a CloudFormation stack. To manage it yourself, use the CDK construct.',
  ],
  [/^update/, '--create-kube-config', 'Add --admin to get a kubeconfig. Otherwise none is written.'],
  [/^update/, '--ssh-public-key', 'Set `aws.sshPublicKey` with `holdfast edit cluster`.'],
  [
    /^update/,
    '--phase --lifecycle-overrides --prune --instance-group --instance-group-roles --allow-kops-downgrade --ignore-kubelet-version-skew',
    'Leave it out. An update covers the whole cluster; without --yes, it shows its plan.',
  ],
  [
    /^delete$/,
    '-f --filename',
    'Use `holdfast delete cluster NAME`, or `holdfast delete ig GROUP --cluster NAME`.',
  ],
  [
    /^delete cluster/,
    '--count --interval --wait --region --external --unregister',
    'Leave it out. Holdfast deletes the cluster together with its declaration, and waits for that.',
  ],
  [
    /^get$/,
    '--cluster --name -o --output --state',
    'Use `holdfast get cluster NAME -o yaml` for a cluster with its groups, or `holdfast get clusters`.',
  ],
  [/^get cluster/, '--full', 'Use `-o json`, which includes all defaults.'],
  [/^rolling-update/, '--instance-group-roles', 'Name the groups with --instance-group.'],
  [/^rolling-update/, '-i --interactive', 'Replace one machine at a time with `holdfast delete instance`.'],
  [
    /^(rolling-update|delete instance$)/,
    '--bastion-interval --control-plane-interval --master-interval --node-interval --post-drain-delay --validate-count',
    'Leave it out. Holdfast waits until the cluster works; --validation-timeout limits that.',
  ],
  [
    /^(rolling-update|delete instance$)/,
    '--fail-on-drain-error --fail-on-validate-error',
    'Leave it out. Holdfast stops on such errors, unless you add --cloudonly.',
  ],
  [/^delete instance$/, '--surge', "Leave it out. A group's `rollingUpdate.maxSurge` decides."],
  [/^export/, '--all', 'Export one cluster at a time.'],
  [
    /^(export|update)/,
    '--user --auth-plugin',
    "Leave it out. Every kubeconfig has an administrator's certificate.",
  ],
  [/^replace/, '--force', 'Use `holdfast create -f` for a new cluster. New groups need no flag.'],
  [/^create (ig|instancegroup)/, '--subnet --zone', 'Use --zones.'],
  [/^create (ig|instancegroup)/, '--edit', 'Leave it out, and use `holdfast edit ig` afterwards.'],
  [/^upgrade/, '--channel', 'Choose a version with --kubernetes-version.'],
  [
    /^edit/,
    '--set --unset',
    'Change the output of `holdfast get cluster NAME -o yaml`, and use `holdfast replace -f`.',
  ],
  [
    /^(validate|update|rolling-update|export|get|delete)/,
    '--api-server --internal --kubeconfig --use-kubeconfig --admin',
    'Leave it out. Holdfast finds the API and its own credentials in the state store.',
  ],
]

/** @param path the commands that were recognized */
export const insteadOfOption = (path: readonly string[], option: string): string | undefined =>
  options.find(([command, names]) => command.test(path.join(' ')) && names.split(' ').includes(option))?.[2]
