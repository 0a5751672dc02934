import {
  clusterConfiguration,
  kubeletConfiguration,
  type MasterFacts,
} from '../../../kube/config/kubeadm-config.ts'
import { isPlugin } from '../../../spec/networking.ts'
import { joining, kubeadmRbac, machineRbac, networkPolicyRbac } from '../../installed/access.ts'
import { type Component, configMap, yamlText } from '../../installed/manifest.ts'
import { coreDns } from './core-dns.ts'
import { kubeProxy } from './kube-proxy.ts'

export interface ClusterFacts {
  /** Its `cluster` holds the version to install and the currently declared add-ons. */
  master: MasterFacts
  /** How many zones have a master. */
  zones: number
  caPem: string
  /** Declared fields of kube-proxy's configuration. */
  proxyFields?: Record<string, unknown>
}

/** What every cluster gets besides its add-ons. The components are installed in parallel. Pure. */
export function clusterComponents({ master, zones, caPem, proxyFields = {} }: ClusterFacts): Component[] {
  const { addons, networking } = master.cluster.spec
  const cluster = {
    'certificate-authority-data': Buffer.from(caPem).toString('base64'),
    server: `https://${master.endpoint.address}:${master.endpoint.port}`,
  }
  const kubeconfig = yamlText({ apiVersion: 'v1', kind: 'Config', clusters: [{ cluster, name: '' }] })
  // `kubeadm join` reads both, and adds its defaults.
  const forJoining = [
    configMap('kubeadm-config', { ClusterConfiguration: yamlText(clusterConfiguration(master)) }),
    configMap('kubelet-config', { kubelet: yamlText(kubeletConfiguration(master)) }),
  ]
  const clusterInfo = configMap('cluster-info', { kubeconfig }, { namespace: 'kube-public' })
  return [
    { name: 'joining', isOn: true, manifests: [...joining, ...forJoining] },
    {
      name: 'access',
      isOn: true,
      manifests: [...machineRbac, ...(isPlugin(networking.kind) ? [] : networkPolicyRbac)],
    },
    {
      name: 'kubeProxy',
      isOn: addons.kubeProxy !== false,
      manifests: kubeProxy(master, proxyFields),
      declared: { 'config.conf': proxyFields },
    },
    { name: 'coreDns', isOn: addons.coreDns !== false, manifests: coreDns(master, zones) },
    { name: 'kubeadm', isOn: true, manifests: [clusterInfo, ...kubeadmRbac] },
  ]
}
