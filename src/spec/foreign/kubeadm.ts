import type { Problem } from '../../common/errors.ts'
import { defaultZones } from '../defaults.ts'
import { masterGroups, nodeGroup } from '../master-groups.ts'
import type { YamlDocument } from '../yaml-source.ts'
import { clusterDocument, each, rangeIn, smallestPodPrefix, versionIn } from './common.ts'
import { contextOf } from './context.ts'
import {
  type Rules,
  readFields,
  type TranslateOptions,
  type Translation,
  translated,
  unusedProblems,
} from './fields.ts'
import { kubeadmGroupSettings, kubeadmSettings, withSettings } from './kubeadm-settings.ts'

const rules: Rules = {
  usual: {
    ...each(
      `apiVersion kind certificatesDir etcd.local.dataDir apiServer.timeoutForControlPlane timeouts bootstrapTokens certificateKey
      localAPIEndpoint discovery controlPlane nodeRegistration.name nodeRegistration.criSocket nodeRegistration.imagePullPolicy
      nodeRegistration.imagePullSerial caCertificateValidityPeriod certificateValidityPeriod encryptionAlgorithm`,
      'any' as const,
    ),
    imageRepository: ['registry.k8s.io'],
    'dns.type': ['CoreDNS'],
  },
  dropped: {
    controlPlaneEndpoint:
      'The cluster gets an endpoint of its own. To keep a name, add it to `api.extraNames`.',
    imageRepository: "Machines get Kubernetes' images from your computer.",
    'nodeRegistration.taints': 'Set `taints` in the groups.',
    dns: 'Edit CoreDNS in the cluster.',
  },
  guarded: {
    'etcd.external': 'Masters always run etcd.',
    featureGates: "These are kubeadm's own gates, and Holdfast decides how kubeadm runs.",
    patches: 'Use `extraArgs`, `extraVolumes`, `extraEnvs` and `kubelet` instead.',
    'etcd.local': 'Only the flags of etcd can be set.',
  },
}

/** kubeadm's configuration has no machines, so it becomes a local cluster of the usual size. */
export function fromKubeadm(documents: readonly YamlDocument[], options: TranslateOptions): Translation {
  const roots = documents.map((document) => readFields(document))
  const at = Math.max(
    0,
    roots.findIndex((one) => one.at('kind').value === 'ClusterConfiguration'),
  )
  const [root, document] = [roots[at], documents[at]]
  if (!root || !document) return { documents: [], problems: [] }
  const problems: Problem[] = [
    root
      .at('kind')
      .problem(
        'warning',
        "kubeadm's configuration has no machines, so this is a local cluster with three masters and one worker",
        'If the cluster is running, take it over with `holdfast adopt` instead.',
      ),
  ]
  if (root.at('etcd.local').entries().length === 0) root.at('etcd.local').use()
  const written = root.at('clusterName').text()
  const name = options.name ?? written ?? 'kubernetes'
  const networking = {
    podCidr: rangeIn(root.at('networking.podSubnet'), problems, smallestPodPrefix),
    serviceCidr: rangeIn(root.at('networking.serviceSubnet'), problems),
    clusterDomain: root.at('networking.dnsDomain').text(),
  }
  const context = contextOf('local', networking, options)
  const cluster = clusterDocument(name, {
    cloud: 'local',
    kubernetesVersion: versionIn(root.at('kubernetesVersion'), problems),
    networking,
    ...kubeadmSettings(roots, context),
    addons: {
      kubeProxy: root.at('proxy.disabled').boolean() ? false : undefined,
      coreDns: root.at('dns.disabled').boolean() ? false : undefined,
    },
  })
  const ofWorkers = roots.filter(
    (one) => one.at('kind').value === 'JoinConfiguration' && one.at('controlPlane').value === undefined,
  )
  const ofMasters = roots.filter((one) => !ofWorkers.includes(one))
  const groups = [
    ...masterGroups(name, defaultZones, 3).map((group) =>
      withSettings(group, kubeadmGroupSettings(ofMasters, context)),
    ),
    withSettings(nodeGroup(name, defaultZones, 1), kubeadmGroupSettings(ofWorkers, context)),
  ]
  return {
    documents: [cluster, ...groups].map((value) => translated(document, value)),
    problems: [...problems, ...context.problems(), ...unusedProblems(roots, rules, options)],
  }
}
