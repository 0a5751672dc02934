import type { Problem } from '../../base/errors.ts'
import { clouds } from '../../clouds/registry.ts'
import { masterGroups, nodeGroup } from '../../spec/master-groups.ts'
import type { Translation } from '../../spec/parse.ts'
import type { YamlDocument } from '../../spec/yaml-source.ts'
import {
  choiceProblems,
  clusterDocument,
  each,
  rangeIn,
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
      'Machines get names and addresses of their own, and share `api.port`.',
    ),
    'nodeRegistration.criSocket': 'Machines always run containerd.',
    'etcd.local.dataDir': 'etcd keeps its data on volumes of its own. Set their size in `etcd.main`.',
    encryptionAlgorithm: 'Holdfast chooses the kind of keys itself.',
    ...each(
      'certificateValidityPeriod caCertificateValidityPeriod',
      'Holdfast chooses how long certificates last, and renews them.',
    ),
    controlPlaneEndpoint:
      'The cluster gets an endpoint of its own. To keep a name, add it to `api.extraNames`.',
    imageRepository: "Machines get Kubernetes' images from your computer.",
    'nodeRegistration.taints': 'Set `taints` in the groups.',
    dns: 'Edit CoreDNS in the cluster.',
  },
  guarded: {
    skipPhases: 'Only the phases of add-ons can be skipped.',
    'etcd.external': 'Masters always run etcd.',
    featureGates: "These are kubeadm's own gates, and Holdfast decides how kubeadm runs.",
    patches: 'Use `extraArgs`, `extraVolumes`, `extraEnvs` and `kubelet` instead.',
    'etcd.local': 'Only the flags of etcd can be set.',
  },
}

const kinds = words('Cluster Init Join Kubelet KubeProxy Reset Upgrade').map((one) => `${one}Configuration`)

/** kubeadm's configuration has no machines, so it becomes a local cluster of the usual size. */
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
        "kubeadm's configuration has no machines, so this is a local cluster with three masters and one worker",
        'If the cluster is running, take it over with `holdfast host adopt` instead.',
      ),
  ]
  const written = root.at('clusterName').text()
  const name = options.name ?? written ?? 'kubernetes'
  const networking = {
    podCidr: rangeIn(root.at('networking.podSubnet'), problems, smallestPodPrefix),
    serviceCidr: rangeIn(root.at('networking.serviceSubnet'), problems),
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
    problems: [...problems, ...context.problems(), ...unusedProblems(roots, rules, options)],
  }
}

/** The first master's port. Another one of a master that joins stays unused, and is reported. */
function portIn(roots: readonly Field[]): number | undefined {
  const fields = ['localAPIEndpoint', 'controlPlane.localAPIEndpoint']
    .flatMap((path) => roots.map((root) => root.at(`${path}.bindPort`)))
    .filter(({ value }) => value !== undefined)
  const port = fields[0]?.number()
  for (const one of fields) if (one.value === port) one.use()
  // For kubeadm, 0 is the default.
  return port || undefined
}
