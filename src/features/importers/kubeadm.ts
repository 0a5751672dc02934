import type { Problem } from '../../base/errors.ts'
import { clouds } from '../../clouds/registry.ts'
import { masterGroups, nodeGroup } from '../../spec/master-groups.ts'
import type { Translation } from '../../spec/parse.ts'
import type { YamlDocument } from '../../spec/yaml-source.ts'
import {
  choiceProblems,
  cidrIn,
  clusterDocument,
  each,
  smallestPodPrefix,
  versionIn,
  words,
} from './common.ts'
import { contextOf, type Field, readFields, type TranslateOptions, translated } from './fields.ts'
import { kubeadmDefaults, kubeadmGroupSettings, kubeadmSettings, withSettings } from './kubeadm-settings.ts'
import { type Rules, unusedProblems } from './rules.ts'

const rules: Rules = {
  defaults: kubeadmDefaults,
  needless: words(
    `metadata certificatesDir caCertPath apiServer.timeoutForControlPlane timeouts bootstrapTokens certificateKey discovery
    controlPlane nodeRegistration.imagePullPolicy nodeRegistration.imagePullSerial nodeRegistration.ignorePreflightErrors`,
  ),
  dropped: {
    ...each(
      'localAPIEndpoint controlPlane.localAPIEndpoint nodeRegistration.name',
      'Machine names and addresses are assigned automatically. Set the port in `api.port`.',
    ),
    'nodeRegistration.criSocket': 'Machines always run containerd.',
    'etcd.local.dataDir': 'etcd data is stored on dedicated volumes. Set their size in `etcd.main`.',
    encryptionAlgorithm: 'Holdfast chooses the key algorithm.',
    ...each(
      'certificateValidityPeriod caCertificateValidityPeriod',
      'Holdfast manages certificate validity and renewal.',
    ),
    controlPlaneEndpoint:
      'The cluster gets its own endpoint. To keep a DNS name, add it to `api.extraNames`.',
    imageRepository: 'Machines get the Kubernetes images from your workstation.',
    'nodeRegistration.taints': 'Set `taints` in the groups.',
    dns: 'Edit CoreDNS in the cluster.',
  },
  guarded: {
    skipPhases: 'Only add-on phases can be skipped.',
    'etcd.external': 'Masters always run etcd.',
    featureGates: 'These feature gates configure kubeadm itself, which Holdfast manages.',
    patches: 'Use `extraArgs`, `extraVolumes`, `extraEnvs` and `kubelet` instead.',
    'etcd.local': 'Only etcd flags can be set.',
  },
}

const kinds = words('Cluster Init Join Kubelet KubeProxy Reset Upgrade').map((one) => `${one}Configuration`)

/** A kubeadm configuration lists no machines, so it becomes a local cluster of the default size. */
export function fromKubeadm(documents: readonly YamlDocument[], options: TranslateOptions): Translation {
  const roots = documents.map((document) => readFields(document))
  const at = Math.max(
    0,
    roots.findIndex((one) => one.at('kind').value === 'ClusterConfiguration'),
  )
  const [root, document] = [roots[at], documents[at]]
  if (!root || !document) return { documents: [], problems: [] }
  const unknown = roots.flatMap((one) => choiceProblems(one.at('kind'), kinds))
  if (unknown.length > 0) return { documents: [], problems: unknown }
  const problems: Problem[] = [
    root
      .at('kind')
      .problem(
        'warning',
        'a kubeadm configuration lists no machines, so it becomes a local cluster with three masters and one worker',
        'If the cluster is already running, use `holdfast host adopt` instead.',
      ),
  ]
  const written = root.at('clusterName').text()
  const name = options.name ?? written ?? 'kubernetes'
  const networking = {
    podCidr: cidrIn(root.at('networking.podSubnet'), problems, smallestPodPrefix),
    serviceCidr: cidrIn(root.at('networking.serviceSubnet'), problems),
    clusterDomain: root.at('networking.dnsDomain').text(),
  }
  const context = contextOf('local', networking, options)
  const { api, ...settings } = kubeadmSettings(roots, context)
  const cluster = clusterDocument(name, {
    cloud: 'local',
    kubernetesVersion: versionIn(root.at('kubernetesVersion'), problems),
    networking,
    api: { ...api, port: portIn(roots) },
    ...settings,
  })
  const ofWorkers = roots.filter(
    (one) => one.at('kind').value === 'JoinConfiguration' && one.at('controlPlane').value === undefined,
  )
  const ofMasters = roots.filter((one) => !ofWorkers.includes(one))
  const groups = [
    ...masterGroups(name, clouds.local.defaults.zones, 3).map((group) =>
      withSettings(group, kubeadmGroupSettings(ofMasters, true, context)),
    ),
    withSettings(
      nodeGroup(name, clouds.local.defaults.zones, 1),
      kubeadmGroupSettings(ofWorkers, false, context),
    ),
  ]
  return {
    documents: [cluster, ...groups].map((value) => translated(document, value)),
    problems: [
      ...problems,
      ...context.problems(),
      ...unusedProblems(roots, rules, options, context.problems()),
    ],
  }
}

/** The first master's port. A different port on a joining master stays unused and is reported. */
function portIn(roots: readonly Field[]): number | undefined {
  const fields = ['localAPIEndpoint', 'controlPlane.localAPIEndpoint']
    .flatMap((path) => roots.map((root) => root.at(`${path}.bindPort`)))
    .filter(({ value }) => value !== undefined)
  const port = fields[0]?.number()
  for (const one of fields) if (one.value === port) one.use()
  // In kubeadm, 0 selects the default.
  return port || undefined
}
