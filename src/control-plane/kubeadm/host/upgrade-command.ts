import { compareVersions } from '../../../spec/kubernetes-version.ts'
import { kubeadmAddons } from './installed.ts'

/** The part of a node that one run of `kubeadm upgrade` changes. */
export type UpgradePass = 'first-control-plane' | 'control-plane' | 'kubelet'

/** Before that, `kubeadm upgrade apply` can neither run nor skip single phases. */
export const hasUpgradePhases = (version: string): boolean => compareVersions(version, '1.32.0') >= 0

/**
 * kubeadm's arguments for one pass. It rejects the name of a phase that it does not have. Pure.
 *
 * `kubeconfig` (since 1.31) may restart kubelet, and `post-upgrade` (since 1.32) removes kubelet flags, so both wait
 * for the kubelet's pass. So does `kubelet-config`, except in `upgrade apply`: kubeadm 1.34 and 1.35 remove the Node's
 * CRI socket annotation there, and only `kubelet-config` writes the file that replaces it. A running kubelet does not
 * reload its configuration.
 */
export function upgradeArguments(pass: UpgradePass, version: string): string[] {
  const verb = pass === 'first-control-plane' ? ['apply', `v${version}`, '--yes'] : ['node']
  const ofKubelet = [
    ...(compareVersions(version, '1.31.0') >= 0 ? ['kubeconfig'] : []),
    ...(pass === 'control-plane' ? ['kubelet-config'] : []),
    ...(hasUpgradePhases(version) ? ['post-upgrade'] : []),
  ]
  const skipped = pass === 'kubelet' ? ['control-plane'] : ofKubelet
  // The plan has run the preflight, if kubeadm can run it alone. Its test Job needs a node for pods, and a pod network.
  if (hasUpgradePhases(version)) {
    const addons = kubeadmAddons.map((name) => `addon/${name}`)
    return ['upgrade', ...verb, `--skip-phases=${['preflight', ...skipped, ...addons]}`]
  }
  const skipping = pass === 'first-control-plane' ? [] : [`--skip-phases=${skipped}`]
  return ['upgrade', ...verb, '--ignore-preflight-errors=SystemVerification,CreateJob', ...skipping]
}
