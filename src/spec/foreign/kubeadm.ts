import type { Problem } from '../../common/errors.ts'
import { defaultZones } from '../defaults.ts'
import { masterGroups, nodeGroup } from '../master-groups.ts'
import type { YamlDocument } from '../yaml-source.ts'
import { clusterDocument, each, noSettings, rangeIn, smallestPodPrefix, versionIn } from './common.ts'
import {
  type Rules,
  readFields,
  type TranslateOptions,
  type Translation,
  translated,
  unusedProblems,
} from './fields.ts'

const rules: Rules = {
  usual: {
    ...each(
      `apiVersion kind certificatesDir etcd.local.dataDir apiServer.timeoutForControlPlane timeouts bootstrapTokens certificateKey
      localAPIEndpoint discovery controlPlane nodeRegistration.name nodeRegistration.criSocket nodeRegistration.imagePullPolicy
      nodeRegistration.imagePullSerial cgroupDriver caCertificateValidityPeriod certificateValidityPeriod encryptionAlgorithm`,
      'any' as const,
    ),
    imageRepository: ['registry.k8s.io'],
    ...each(
      'apiServer.extraArgs.profiling controllerManager.extraArgs.profiling scheduler.extraArgs.profiling',
      ['false'],
    ),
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
    ...each('apiServer controllerManager scheduler etcd featureGates nodeRegistration patches', noSettings),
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
  const cluster = clusterDocument(name, {
    cloud: 'local',
    kubernetesVersion: versionIn(root.at('kubernetesVersion'), problems),
    networking: {
      podCidr: rangeIn(root.at('networking.podSubnet'), problems, smallestPodPrefix),
      serviceCidr: rangeIn(root.at('networking.serviceSubnet'), problems),
      clusterDomain: root.at('networking.dnsDomain').text(),
    },
    api: { extraNames: root.at('apiServer.certSANs').texts() },
    addons: {
      kubeProxy: root.at('proxy.disabled').boolean() ? false : undefined,
      coreDns: root.at('dns.disabled').boolean() ? false : undefined,
    },
  })
  const groups = [...masterGroups(name, defaultZones, 3), nodeGroup(name, defaultZones, 1)]
  return {
    documents: [cluster, ...groups].map((value) => translated(document, value)),
    problems: [...problems, ...unusedProblems(roots, rules, options)],
  }
}
