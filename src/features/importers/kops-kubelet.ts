import { words } from './common.ts'
import type { Files } from './components.ts'
import type { Context } from './context.ts'
import type { Field } from './fields.ts'
import { joinedFlag, pairsInText } from './flags.ts'
import { fieldsIn, flagNamed } from './kops-components.ts'
import { kubeletFlagsOf, kubeletOf } from './node-components.ts'

/** Most of kubelet's flags are deprecated, so kops' fields become those of a KubeletConfiguration. */
const paths: Record<string, string> = {
  ...Object.fromEntries(
    words(
      `tlsCipherSuites tlsMinVersion seccompDefault enableDebuggingHandlers nodeStatusUpdateFrequency clusterDNS kubeletCgroups
      readOnlyPort systemCgroups cgroupRoot hairpinMode maxPods podCIDR resolvConf serializeImagePulls maxParallelImagePulls
      imageMinimumGCAge imageMaximumGCAge imageGCHighThresholdPercent imageGCLowThresholdPercent evictionHard evictionSoft
      evictionSoftGracePeriod evictionPressureTransitionPeriod evictionMaxPodGracePeriod evictionMinimumReclaim featureGates
      kernelMemcgNotification kubeReserved kubeReservedCgroup systemReserved systemReservedCgroup enforceNodeAllocatable
      runtimeRequestTimeout volumeStatsAggPeriod failSwapOn allowedUnsafeSysctls streamingConnectionIdleTimeout cpuCFSQuota
      cpuCFSQuotaPeriod cpuManagerPolicy registryPullQPS registryBurst topologyManagerPolicy protectKernelDefaults eventBurst
      eventRecordQPS containerLogMaxSize containerLogMaxFiles podPidsLimit shutdownGracePeriod shutdownGracePeriodCriticalPods
      kubeAPIQPS nodeLeaseDurationSeconds`,
    ).map((name) => [name, name]),
  ),
  crashLoopBackOffMaxContainerRestartPeriod: 'crashLoopBackOff.maxContainerRestartPeriod',
  eventQPS: 'eventRecordQPS',
  experimentalAllowedUnsafeSysctls: 'allowedUnsafeSysctls',
  logFormat: 'logging.format',
  logLevel: 'logging.verbosity',
  memorySwapBehavior: 'memorySwap.swapBehavior',
  volumePluginDirectory: 'volumePluginDir',
}

/** These exist only as flags, or Holdfast reserves them. */
const flags = words(
  `runtimeCgroups housekeepingInterval experimentalAllocatableIgnoreEviction authenticationTokenWebhookCacheTtl anonymousAuth
  authorizationMode authenticationTokenWebhook bootstrapKubeconfig kubeconfigPath clientCaFile tlsCertFile tlsPrivateKeyFile
  podManifestPath hostnameOverride registerNode clusterDomain cloudProvider rootDir rotateCertificates cgroupDriver`,
)

/** kops has the texts of flags where the configuration has lists and mappings. */
function convert(name: string, value: unknown): unknown {
  if (/^(kube|system)Reserved$/.test(name) && typeof value === 'object' && value)
    return Object.fromEntries(Object.entries(value).map(([resource, amount]) => [resource, String(amount)]))
  if (typeof value !== 'string') return value
  if (/^eviction(Hard|Soft)$/.test(name)) return Object.fromEntries(pairsInText(value, '<'))
  if (/^eviction(SoftGracePeriod|MinimumReclaim)$/.test(name)) return Object.fromEntries(pairsInText(value))
  if (/^(clusterDNS|enforceNodeAllocatable)$/.test(name)) return value.split(',').map((one) => one.trim())
  return value
}

/** The fields `kubelet` and `kubeletExtraArgs`. Later holders win. */
export function kopsKubelet(holders: readonly Field[], files: Files, context: Context): object {
  const given = flags.flatMap((name) =>
    holders.flatMap((one) => joinedFlag(flagNamed(name), one.at(name))).slice(-1),
  )
  return {
    kubelet: kubeletOf(
      holders.flatMap((one) => fieldsIn(one, paths, convert)),
      files,
      context,
    ),
    kubeletExtraArgs: kubeletFlagsOf(given, files, context),
  }
}
