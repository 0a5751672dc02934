import { type Item, notForEveryone, objects } from './checks.ts'

const podSecurity = '`spec.podSecurity: baseline` refuses them. By default they cause a warning.'
const restricted = '`spec.podSecurity: restricted` refuses them.'
const yours = 'This is up to you.'

/** Section 5 of the benchmark. */
export const policies: readonly Item[] = [
  [
    '5.1.1',
    'Only administrators are `cluster-admin`',
    objects(
      'ClusterRoleBinding',
      ({ roleRef, subjects = [] }) =>
        roleRef?.name === 'cluster-admin' &&
        subjects.some(
          ({ name }) => !/^(system:masters|kubeadm:cluster-admins|holdfast:administrators:.*)$/.test(name),
        ),
    ),
  ],
  ['5.1.2', 'Users cannot read Secrets by default', notForEveryone(['get', 'list', 'watch'], 'secrets')],
  [
    '5.1.3',
    'Our own roles have no wildcards',
    objects(
      'ClusterRole',
      ({ metadata, rules }) =>
        /^(holdfast|kubeadm):/.test(metadata.name) &&
        (rules ?? []).some(({ verbs, resources = [] }) => [...verbs, ...resources].includes('*')),
    ),
  ],
  ['5.1.4', 'Users cannot create pods by default', notForEveryone(['create'], 'pods')],
  [
    '5.1.5',
    'Our own pods do not use default service accounts',
    objects(
      'Pod',
      ({ metadata, spec }) =>
        metadata.namespace === 'kube-system' &&
        spec?.serviceAccountName === 'default' &&
        !/^(kube|etcd)-/.test(metadata.name),
    ),
  ],
  [
    '5.1.6',
    'Pods have tokens only if they need them',
    `${yours} Set \`automountServiceAccountToken: false\`.`,
  ],
  [
    '5.1.7',
    'No user is in the group `system:masters`',
    objects(
      'ClusterRoleBinding',
      ({ metadata, subjects = [] }) =>
        metadata.name !== 'cluster-admin' && subjects.some(({ name }) => name === 'system:masters'),
    ),
  ],
  [
    '5.1.8',
    'Users cannot raise their rights',
    notForEveryone(['bind', 'impersonate', 'escalate'], 'clusterroles'),
  ],
  ['5.1.9', 'Users cannot create volumes by default', notForEveryone(['create'], 'persistentvolumes')],
  ['5.1.10', 'Users cannot reach kubelets by default', notForEveryone(['get', 'create'], 'nodes/proxy')],
  [
    '5.1.11',
    'Users cannot approve certificates',
    notForEveryone(['update', 'patch'], 'certificatesigningrequests/approval'),
  ],
  [
    '5.1.12',
    'Users cannot change webhooks',
    notForEveryone(['create', 'update', 'patch'], 'validatingwebhookconfigurations'),
  ],
  ['5.1.13', 'Users cannot create tokens', notForEveryone(['create'], 'serviceaccounts/token')],
  ['5.2.1', 'A policy for pods is active', podSecurity],
  ['5.2.2', 'No privileged containers', podSecurity],
  ['5.2.3', 'No containers with the host’s processes', podSecurity],
  ['5.2.4', 'No containers with the host’s IPC', podSecurity],
  ['5.2.5', 'No containers with the host’s network', podSecurity],
  ['5.2.6', 'No containers that can gain privileges', restricted],
  ['5.2.7', 'No containers that run as root', restricted],
  ['5.2.8', 'No containers with `NET_RAW`', restricted],
  ['5.2.9', 'No containers with capabilities', restricted],
  ['5.2.10', 'No Windows host processes', 'There are no Windows nodes.'],
  ['5.2.11', 'No volumes with the host’s files', podSecurity],
  ['5.2.12', 'No containers with the host’s ports', podSecurity],
  ['5.3.1', 'The network supports NetworkPolicies', 'Machines enforce them.'],
  ['5.3.2', 'Every namespace has NetworkPolicies', yours],
  ['5.4.1', 'Secrets are files, not variables', yours],
  ['5.4.2', 'Secrets are stored elsewhere', `${yours} Holdfast encrypts them in etcd.`],
  ['5.5.1', 'Only known images run', yours],
  ['5.6.1', 'Namespaces separate applications', yours],
  ['5.6.2', 'Pods have a seccomp profile', 'They have the default one: see 4.2.14.'],
  ['5.6.3', 'Pods have a security context', yours],
  ['5.6.4', 'The default namespace is empty', yours],
]
