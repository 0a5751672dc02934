/** Holds the kube-vip manifests of a host that is not a master now. Relative to /etc/kubernetes. */
export const standbyFolder = 'holdfast-kube-vip'

/** Matches a manifest that runs kube-vip, whatever its file name. Also valid for grep. */
export const kubeVipImage = /image.*kube-vip/
