import { kubeProxyConfiguration, type MasterFacts } from '../../../kube/config/kubeadm-config.ts'
import { digestOf, mergeFields } from '../../../spec/settings/of-group.ts'
import { account, allowReading, bind, kubeadmTokens, serviceAccount } from '../../installed/access.ts'
import {
  configMap,
  type Manifest,
  settingsAnnotation,
  systemNamespace,
  yamlText,
} from '../../installed/manifest.ts'

const name = 'kube-proxy'
const labels = { 'k8s-app': name }
const folder = '/var/lib/kube-proxy'
const secrets = '/var/run/secrets/kubernetes.io/serviceaccount'

/** kube-proxy with the names and the pod that kubeadm gives it, because guides and other tools rely on them. Pure. */
export function kubeProxy(facts: MasterFacts, declared: Record<string, unknown> = {}): Manifest[] {
  const own = {
    ...kubeProxyConfiguration(facts),
    bindAddress: '0.0.0.0',
    clientConnection: { kubeconfig: `${folder}/kubeconfig.conf` },
    // The default, 127.0.0.1. It is listed because monitoring guides tell users to edit this line.
    metricsBindAddress: '',
  }
  const data = {
    'config.conf': yamlText(mergeFields(own, declared)),
    'kubeconfig.conf': kubeconfig(facts.endpoint),
  }
  return [
    serviceAccount(name),
    bind('kubeadm:node-proxier', 'system:node-proxier', account(name)),
    configMap(name, data, { labels: { app: name } }),
    daemonSet(
      facts.cluster.spec.kubernetesVersion,
      Object.keys(declared).length > 0 ? digestOf(declared) : undefined,
    ),
    ...allowReading(name, name, [kubeadmTokens]),
  ]
}

/** It cannot use the `kubernetes` Service, because it implements that Service. */
const kubeconfig = ({ address, port }: MasterFacts['endpoint']): string =>
  yamlText({
    apiVersion: 'v1',
    kind: 'Config',
    clusters: [
      {
        cluster: { 'certificate-authority': `${secrets}/ca.crt`, server: `https://${address}:${port}` },
        name: 'default',
      },
    ],
    contexts: [{ context: { cluster: 'default', namespace: 'default', user: 'default' }, name: 'default' }],
    'current-context': 'default',
    users: [{ name: 'default', user: { tokenFile: `${secrets}/token` } }],
  }).trimEnd()

/** @param settings a digest of the declared settings, so that pods restart when they change */
function daemonSet(version: string, settings: string | undefined): Manifest {
  const container = {
    name,
    image: `registry.k8s.io/${name}:v${version}`,
    imagePullPolicy: 'IfNotPresent',
    command: [`/usr/local/bin/${name}`, `--config=${folder}/config.conf`, '--hostname-override=$(NODE_NAME)'],
    env: [{ name: 'NODE_NAME', valueFrom: { fieldRef: { fieldPath: 'spec.nodeName' } } }],
    securityContext: { privileged: true },
    volumeMounts: [
      { name, mountPath: folder },
      { name: 'xtables-lock', mountPath: '/run/xtables.lock' },
      { name: 'lib-modules', mountPath: '/lib/modules', readOnly: true },
    ],
  }
  const pod = {
    serviceAccountName: name,
    priorityClassName: 'system-node-critical',
    hostNetwork: true,
    nodeSelector: { 'kubernetes.io/os': 'linux' },
    tolerations: [{ operator: 'Exists' }],
    containers: [container],
    volumes: [
      { name, configMap: { name } },
      { name: 'xtables-lock', hostPath: { path: '/run/xtables.lock', type: 'FileOrCreate' } },
      { name: 'lib-modules', hostPath: { path: '/lib/modules' } },
    ],
  }
  return {
    apiVersion: 'apps/v1',
    kind: 'DaemonSet',
    metadata: { name, namespace: systemNamespace, labels },
    spec: {
      selector: { matchLabels: labels },
      // It has no readiness probe, so without this a pod that crashes would count as ready, and all would be replaced.
      ...(settings && { minReadySeconds: 10 }),
      template: {
        metadata: { labels, ...(settings && { annotations: { [settingsAnnotation]: settings } }) },
        spec: pod,
      },
    },
  }
}
