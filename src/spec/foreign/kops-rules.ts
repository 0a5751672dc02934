import { each, words } from './common.ts'
import type { Rules } from './fields.ts'

const install = 'Add its Helm chart to `charts`.'
const noEquivalent = 'Check that you can do without it.'
const members = 'etcdClusters.etcdMembers'
const components = 'kubeAPIServer kubeControllerManager kubeScheduler'
const below = (parents: string, names: string): string =>
  words(parents)
    .flatMap((one) => words(names).map((name) => `${one}.${name}`))
    .join(' ')
const ofKubelets = (names: string): string => below('kubelet masterKubelet', names)

const encryptions =
  'networking.cilium.enableEncryption networking.cilium.nodeEncryption networking.calico.wireguardEnabled'

/** For the fields of Cluster and InstanceGroup that are not translated; see kops' pkg/apis/kops/v1alpha2. */
export const kopsRules: Rules = {
  usual: {
    ...each(
      `apiVersion kind metadata channel configBase configStore keyStore secretStore masterInternalName gossipConfig
      dnsControllerGossipConfig containerRuntime api.dns api.loadBalancer.class api.loadBalancer.crossZoneLoadBalancing
      api.loadBalancer.useForInternalApi authorization.rbac subnets.name subnets.zone subnets.region subnets.cidr subnets.type
      topology.masters topology.nodes topology.dns topology.bastion.bastionPublicName etcdClusters.name etcdClusters.version
      etcdClusters.provider etcdClusters.enableEtcdTLS etcdClusters.enableTLSAuth etcdClusters.cpuRequest etcdClusters.memoryRequest
      ${members}.name ${members}.instanceGroup ${members}.encryptedVolume iam.legacy iam.useServiceAccountExternalPermissions
      kubeDNS.provider metricsServer.insecure nodeTerminationHandler podIdentityWebhook
      serviceAccountIssuerDiscovery.enableAWSOIDCProvider rootVolumeEncryption rootVolumeOptimization instanceMetadata.httpTokens
      compressUserData cloudConfig.awsEBSCSIDriver cloudConfig.manageStorageClasses externalDns.watchIngress ntp`,
      'any' as const,
    ),
    cloudProvider: ['aws'],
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
  dropped: {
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
      'additionalNetworkCIDRs warmPool maxInstanceLifetime cpuCredits capacityRebalance spotDurationInMinutes instanceInterruptionBehavior detailedInstanceMonitoring suspendProcesses DisableSubnetTags mixedInstancesPolicy rollingUpdate packages',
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
    maxPrice: 'Masters are never spot instances.',
    nonMasqueradeCIDR: 'Set `networking.podCidr` and `networking.serviceCidr`.',
    nodePortAccess: 'Open these ports in a security group of your own, and add it to the groups.',
    externalLoadBalancers: 'Attach the auto scaling group yourself, or use Services of type LoadBalancer.',
    cloudLabels: "Groups have no tags of their own. Move them to the cluster's `cloudLabels`.",
    ...each(
      `nodeLabels ${ofKubelets('nodeLabels')}`,
      'A node cannot give itself such a label. Use a prefix of your own.',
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
    kubernetesApiAccess: 'The whole VPC reaches the internal load balancer, and nothing else does.',
    encryptionConfig: 'Secrets are always encrypted, with a key that Holdfast creates.',
    cloudProvider: 'Holdfast runs on AWS, on this machine and on existing hosts.',
  },
}
