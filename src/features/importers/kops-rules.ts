import { each, words } from './common.ts'
import type { Rules } from './rules.ts'

const install = 'Add its Helm chart to `charts`.'
const noEquivalent = 'Check that you can do without it.'
const members = 'etcdClusters.etcdMembers'
const components = 'kubeAPIServer kubeControllerManager kubeScheduler'
const below = (parents: string, names: string): string =>
  words(parents)
    .flatMap((one) => words(names).map((name) => `${one}.${name}`))
    .join(' ')
const ofKubelets = (names: string): string => below('kubelet masterKubelet', names)

/** Off unless they are enabled. */
const optional = `awsLoadBalancerController certManager clusterAutoscaler karpenter nodeProblemDetector snapshotController
  kubeDNS.nodeLocalDNS podIdentityWebhook networking.cilium.hubble networking.cilium.ingress containerd.nvidiaGPU`

const encryptions =
  'networking.cilium.enableEncryption networking.cilium.nodeEncryption networking.calico.wireguardEnabled'

/** For the fields of Cluster and InstanceGroup that are not translated; see kops' pkg/apis/kops/v1alpha2. */
export const kopsRules: Rules = {
  defaults: {
    ...each(
      `api.dns api.loadBalancer authorization.rbac topology.dns iam.serviceAccountExternalPermissions.aws
      etcdClusters.manager`,
      [{}],
    ),
    ...each(
      `api.loadBalancer.crossZoneLoadBalancing etcdClusters.enableEtcdTLS etcdClusters.enableTLSAuth
      ${members}.encryptedVolume iam.useServiceAccountExternalPermissions nodeTerminationHandler.enabled
      rootVolumeEncryption cloudConfig.awsEBSCSIDriver.enabled cloudConfig.manageStorageClasses`,
      [true],
    ),
    ...each(`iam.legacy metricsServer.insecure externalDns.watchIngress ${below(optional, 'enabled')}`, [
      false,
    ]),
    channel: ['stable'],
    containerRuntime: ['containerd'],
    'api.loadBalancer.class': ['Network'],
    'etcdClusters.name': ['main', 'events'],
    'etcdClusters.provider': ['Manager'],
    'etcdClusters.cpuRequest': ['200m', '100m'],
    'etcdClusters.memoryRequest': ['100Mi'],
    'kubeDNS.provider': ['CoreDNS'],
    'instanceMetadata.httpTokens': ['required'],
    manager: ['CloudGroup'],
    'topology.bastion.loadBalancer.type': ['Public'],
    ...each(encryptions, [false]),
    tenancy: ['default'],
    associatePublicIp: [true],
    'iam.allowContainerRegistry': [true],
    'etcdClusters.manager.backupRetentionDays': [90],
    'instanceMetadata.httpPutResponseHopLimit': [1],
    'serviceAccountIssuerDiscovery.additionalAudiences': ['sts.amazonaws.com'],
    'mixedInstancesPolicy.onDemandAllocationStrategy': ['prioritized'],
    ...each(`rootVolumeType ${members}.volumeType`, ['gp2', 'gp3']),
    isolateMasters: [false],
    'kubeAPIServer.disableBasicAuth': [true],
    'kubeScheduler.usePolicyConfigMap': [false],
  },
  needless: words(
    `metadata channel configBase configStore keyStore secretStore masterInternalName gossipConfig dnsControllerGossipConfig
    subnets.name subnets.region topology.masters topology.nodes etcdClusters.provider ${members}.name compressUserData
    api.loadBalancer.useForInternalApi iam.useServiceAccountExternalPermissions`,
  ),
  dropped: {
    containerRuntime: 'Machines always run containerd.',
    'subnets.cidr': 'Holdfast divides `networking.machineCidr` itself. Existing subnets keep their ranges.',
    ...each(
      'api.loadBalancer.class api.loadBalancer.crossZoneLoadBalancing',
      'The API always has a network load balancer across all zones.',
    ),
    ...each(
      below('etcdClusters', 'name version enableEtcdTLS enableTLSAuth cpuRequest memoryRequest'),
      'Holdfast runs the clusters main and events itself, with TLS.',
    ),
    ...each(`rootVolumeEncryption ${members}.encryptedVolume`, 'All disks are encrypted.'),
    'iam.legacy': "Machines get only the permissions that they need. Add others to a group's `iam`.",
    'instanceMetadata.httpTokens': 'The metadata service always requires tokens.',
    nodeTerminationHandler: 'Holdfast always drains machines before they end.',
    ...each(
      'podIdentityWebhook serviceAccountIssuerDiscovery.enableAWSOIDCProvider',
      'It is on exactly if the cluster has `aws.discoveryStore`.',
    ),
    ntp: 'Machines keep the time service of their image.',
    publicKey: 'Machines get one key for SSH. Add others in `bootScripts`.',
    ...each(
      'addons awsLoadBalancerController certManager externalDns nodeProblemDetector snapshotController kubeDNS.nodeLocalDNS',
      install,
    ),
    ...each(
      'clusterAutoscaler autoscale autoscalePriority',
      'Install cluster-autoscaler yourself. Groups with a `maxSize` have its tags.',
    ),
    ...each('karpenter manager', 'Groups are auto scaling groups. Use cluster-autoscaler.'),
    ...each('kubeDNS kubeProxy metricsServer', 'Edit the objects in the cluster; Holdfast keeps your edits.'),
    ...each('cloudControllerManager cloudConfig', 'Holdfast sets up the controllers for AWS itself.'),
    ...each(
      below(components, 'cpuRequest cpuLimit memoryRequest memoryLimit'),
      "The control plane has kubeadm's requests and no limits.",
    ),
    ...each(
      ofKubelets(
        `apiServers requireKubeconfig allowPrivileged configureCbr0 babysitDaemons reconcileCIDR registerSchedulable
        nonMasqueradeCIDR enableCustomMetrics networkPluginName networkPluginMTU imagePullProgressDeadline nvidiaGPUs
        dockerDisableSharedPID enableCadvisorJsonEndpoints podInfraContainerImage`,
      ),
      'Current kubelets do not need it.',
    ),
    kubeScheduler: noEquivalent,
    ...each(
      'api.loadBalancer.idleTimeoutSeconds api.loadBalancer.subnets topology.bastion',
      'Holdfast sets up its load balancers and the bastion itself.',
    ),
    ...each(
      `rootVolumeType rootVolumeIops rootVolumeThroughput ${members}.volumeType ${members}.volumeIops ${members}.volumeThroughput`,
      'All disks are gp3 with its base performance.',
    ),
    ...each(
      'additionalNetworkCIDRs rootVolumeOptimization warmPool maxInstanceLifetime cpuCredits capacityRebalance spotDurationInMinutes instanceInterruptionBehavior detailedInstanceMonitoring suspendProcesses DisableSubnetTags mixedInstancesPolicy rollingUpdate packages',
      noEquivalent,
    ),
    ...each(
      'etcdClusters.image etcdClusters.manager',
      'Holdfast runs etcd itself. See `backups` for its backups.',
    ),
    'authorization.alwaysAllow': 'Clusters always use RBAC.',
    'instanceMetadata.httpPutResponseHopLimit':
      'Pods cannot reach the metadata service. Give their service accounts roles.',
    'iam.allowContainerRegistry': 'Machines may always pull from ECR.',
    'serviceAccountIssuerDiscovery.additionalAudiences':
      'Set the annotation `audience` of each service account.',
    maxSize: 'Each group of masters has one machine.',
    zones: "A group's zones are those of its subnets.",
    maxPrice: 'Masters are never spot instances.',
    nonMasqueradeCIDR: 'Set `networking.podCidr` and `networking.serviceCidr`.',
    nodePortAccess: 'Open these ports in a security group of your own, and add it to the groups.',
    externalLoadBalancers: 'Attach the auto scaling group yourself, or use Services of type LoadBalancer.',
    cloudLabels: "Groups have no tags of their own. Move them to the cluster's `cloudLabels`.",
    ...each(
      `nodeLabels ${ofKubelets('nodeLabels')}`,
      'A node cannot give itself such a label. If pods select it, use a prefix of your own.',
    ),
    networking: "Give these settings to your pod network's chart, as `values` in `charts`.",
    target: 'Holdfast deploys a CloudFormation stack.',
  },
  guarded: {
    ...each(below(components, 'image'), "The control plane runs Kubernetes' own images."),
    ...each(
      'containerd docker',
      "Only the cluster's mirrors are translated. Holdfast configures containerd itself.",
    ),
    sysctlParameters: 'Write each as NAME=VALUE.',
    fileAssets:
      'Only files with text, for masters and workers, are translated. Create others in `bootScripts`.',
    ...each(
      'hooks additionalUserData',
      'Only plain scripts are translated. Rewrite it for `bootScripts`, or use a DaemonSet.',
    ),
    ...each(
      `${members}.kmsKeyId rootVolumeEncryptionKey`,
      "Disks are encrypted with the account's default key for EBS.",
    ),
    ...each('volumes volumeMounts rootVolumeDeleteOnTermination', 'Use claims, or `rawDisks` of a group.'),
    ...each(
      'securityGroupOverride api.loadBalancer.securityGroupOverride api.loadBalancer.additionalSecurityGroups',
      'Holdfast creates the security groups. Restrict the API with `aws.apiAccess`.',
    ),
    ...each(
      'subnets.egress subnets.publicIP subnets.additionalRoutes subnets.ipv6CIDR',
      'Create such subnets yourself, and name their IDs.',
    ),
    ...each(
      'additionalPolicies externalPolicies',
      'They belong to groups, so give the files of those groups too.',
    ),
    ...each(
      'api.loadBalancer authentication assets iam isolateMasters instanceProtection tenancy updatePolicy useHostCertificates associatePublicIp',
      noEquivalent,
    ),
    ...each(encryptions, "Turn it on in the `values` of your pod network's entry in `charts`."),
    'topology.bastion.loadBalancer': 'The bastion has a public address, which only `aws.sshAccess` reaches.',
    'etcdClusters.backups': 'Set `backups.destination` to a folder of its own.',
    encryptionConfig: 'Secrets are always encrypted, with a key that Holdfast creates.',
  },
}
