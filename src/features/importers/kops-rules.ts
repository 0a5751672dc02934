import { each, words } from './common.ts'
import type { Rules } from './rules.ts'

const install = 'Add its Helm chart to `charts`.'
const noEquivalent = 'Check that you do not need it.'
const members = 'etcdClusters.etcdMembers'
const components = 'kubeAPIServer kubeControllerManager kubeScheduler'
const below = (parents: string, names: string): string =>
  words(parents)
    .flatMap((one) => words(names).map((name) => `${one}.${name}`))
    .join(' ')
const ofKubelets = (names: string): string => below('kubelet masterKubelet', names)

/** Disabled by default. */
const optional = `awsLoadBalancerController certManager clusterAutoscaler karpenter nodeProblemDetector snapshotController
  kubeDNS.nodeLocalDNS podIdentityWebhook networking.cilium.hubble networking.cilium.ingress containerd.nvidiaGPU`

const encryptions =
  'networking.cilium.enableEncryption networking.cilium.nodeEncryption networking.calico.wireguardEnabled'

/** Rules for untranslated Cluster and InstanceGroup fields; see pkg/apis/kops/v1alpha2 in kops. */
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
    'subnets.cidr':
      'New subnets are allocated from `networking.machineCidr`. Existing ones keep their CIDRs.',
    ...each(
      'api.loadBalancer.class api.loadBalancer.crossZoneLoadBalancing',
      'The API always has a network load balancer across all zones.',
    ),
    ...each(
      below('etcdClusters', 'name version enableEtcdTLS enableTLSAuth cpuRequest memoryRequest'),
      'Holdfast manages the main and events etcd clusters, and always uses TLS.',
    ),
    ...each(`rootVolumeEncryption ${members}.encryptedVolume`, 'All disks are encrypted.'),
    'iam.legacy': "Machines get only the permissions that they need. Add others to a group's `iam`.",
    'instanceMetadata.httpTokens': 'The metadata service always requires tokens.',
    nodeTerminationHandler: 'Holdfast always drains machines before they terminate.',
    ...each(
      'podIdentityWebhook serviceAccountIssuerDiscovery.enableAWSOIDCProvider',
      'Set `aws.discoveryStore` to enable it, or leave that unset to disable it.',
    ),
    ntp: "Machines use their image's time service.",
    publicKey: 'Machines get one SSH key. Add others in `bootScripts`.',
    ...each(
      'addons awsLoadBalancerController certManager externalDns nodeProblemDetector snapshotController kubeDNS.nodeLocalDNS',
      install,
    ),
    ...each(
      'clusterAutoscaler autoscale autoscalePriority',
      'Install cluster-autoscaler yourself. Groups with a `maxSize` are already tagged for it.',
    ),
    ...each('karpenter manager', 'Groups are auto scaling groups. Use cluster-autoscaler.'),
    ...each('kubeDNS kubeProxy metricsServer', 'Edit the objects in the cluster; Holdfast keeps your edits.'),
    ...each('cloudControllerManager cloudConfig', 'Holdfast manages the AWS controllers.'),
    ...each(
      below(components, 'cpuRequest cpuLimit memoryRequest memoryLimit'),
      "The control plane uses kubeadm's resource requests and no limits.",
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
      'Holdfast manages its load balancers and the bastion.',
    ),
    ...each(
      `rootVolumeType rootVolumeIops rootVolumeThroughput ${members}.volumeType ${members}.volumeIops ${members}.volumeThroughput`,
      'All disks are gp3 with baseline performance.',
    ),
    ...each(
      'additionalNetworkCIDRs rootVolumeOptimization warmPool maxInstanceLifetime cpuCredits capacityRebalance spotDurationInMinutes instanceInterruptionBehavior detailedInstanceMonitoring suspendProcesses DisableSubnetTags mixedInstancesPolicy rollingUpdate packages',
      noEquivalent,
    ),
    ...each(
      'etcdClusters.image etcdClusters.manager',
      'Holdfast manages etcd. Configure backups in `backups`.',
    ),
    'authorization.alwaysAllow': 'Clusters always use RBAC.',
    'instanceMetadata.httpPutResponseHopLimit':
      'Pods cannot reach the metadata service. Use IAM roles for service accounts.',
    'iam.allowContainerRegistry': 'Machines can always pull from ECR.',
    'serviceAccountIssuerDiscovery.additionalAudiences':
      'Set the `audience` annotation on each service account.',
    maxSize: 'Each master group has one machine.',
    zones: 'A group takes its zones from its subnets.',
    maxPrice: 'Masters are never spot instances.',
    nonMasqueradeCIDR: 'Set `networking.podCidr` and `networking.serviceCidr`.',
    nodePortAccess: 'Open these ports in your own security group, and attach it to the instance groups.',
    externalLoadBalancers: 'Attach the auto scaling group yourself, or use Services of type LoadBalancer.',
    cloudLabels: "Per-group tags are not supported. Move them to the cluster's `cloudLabels`.",
    ...each(
      `nodeLabels ${ofKubelets('nodeLabels')}`,
      'A kubelet cannot set this label on its node. If pods select on it, use your own prefix.',
    ),
    networking: 'Set these as `values` for your pod network chart in `charts`.',
    target: 'Holdfast deploys a CloudFormation stack.',
  },
  guarded: {
    ...each(below(components, 'image'), 'Custom control plane images are not supported.'),
    ...each(
      'containerd docker',
      'Only cluster-wide mirrors are translated. Holdfast manages the containerd configuration.',
    ),
    sysctlParameters: 'Use NAME=VALUE for each entry.',
    fileAssets: 'Only text files for masters and workers are translated. Create others in `bootScripts`.',
    ...each(
      'hooks additionalUserData',
      'Only plain scripts are translated. Rewrite it for `bootScripts`, or use a DaemonSet.',
    ),
    ...each(
      `${members}.kmsKeyId rootVolumeEncryptionKey`,
      "Disks are encrypted with the account's default EBS key.",
    ),
    ...each('volumes volumeMounts rootVolumeDeleteOnTermination', "Use PVCs or a group's `rawDisks`."),
    ...each(
      'securityGroupOverride api.loadBalancer.securityGroupOverride api.loadBalancer.additionalSecurityGroups',
      'Holdfast creates the security groups. Restrict the API with `aws.apiAccess`.',
    ),
    ...each(
      'subnets.egress subnets.publicIP subnets.additionalRoutes subnets.ipv6CIDR',
      'Create these subnets yourself and specify their IDs.',
    ),
    ...each(
      'additionalPolicies externalPolicies',
      'Policies are set per instance group, so pass the group files too.',
    ),
    ...each(
      'api.loadBalancer authentication assets iam isolateMasters instanceProtection tenancy updatePolicy useHostCertificates associatePublicIp',
      noEquivalent,
    ),
    ...each(encryptions, 'Enable it in the `values` for your pod network chart in `charts`.'),
    'topology.bastion.loadBalancer': 'The bastion has a public address, reachable only from `aws.sshAccess`.',
    'etcdClusters.backups': 'Set `backups.destination` to a dedicated prefix.',
    encryptionConfig: 'Secrets are always encrypted, with a key that Holdfast creates.',
  },
}
