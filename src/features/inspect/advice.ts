import type { Facts } from './facts.ts'
import type { Layout } from './layout.ts'

/** The remedies that depend on the distribution. */
interface Advice {
  addMasters: string
  addWorkers: string
  addZones: string
  /** A command. */
  listMembers: string
  checkControlPlane: string
  checkCertificates: string
  renewCertificates: string
  spreadDns?: string
}

const general: Advice = {
  addMasters: 'Run three masters in different zones.',
  addWorkers: 'Add a worker, in another zone if you have several.',
  addZones: 'Spread the nodes over three zones. If you have only one, add --no-zones.',
  listMembers: 'etcdctl member list',
  checkControlPlane:
    "Check that the control plane, its datastore and the kubelets' endpoint survive the loss of any machine or zone.",
  checkCertificates: "Check the others with your installer's tools, or with `openssl x509 -enddate`.",
  renewCertificates: 'On one master at a time, renew it and restart the control plane.',
}

const certificates = (check: string, renew: string): Partial<Advice> => ({
  checkCertificates: `Check the others with \`${check}\`.`,
  renewCertificates: `On one master at a time, ${renew}.`,
})

const kubeadm = certificates(
  'kubeadm certs check-expiration',
  'run `kubeadm certs renew all` and restart the control plane',
)

const expected = 'This is normal for a development cluster. Select another cluster with --context.'
const development = { addMasters: expected, addWorkers: expected, addZones: expected }

const managed: Partial<Advice> = {
  addWorkers: 'Run at least two nodes, in a node pool that spans availability zones.',
  addZones:
    'Create a node pool that spans availability zones, and move the workloads there. If your region has none, add --no-zones.',
  renewCertificates: 'Ask your provider to renew it.',
}

const joinServers = 'Run three servers in different zones.'

const byDistribution: Record<string, Partial<Advice>> = {
  kubeadm: {
    ...kubeadm,
    addMasters:
      'Run three masters in different zones, behind a load balancer (`holdfast host convert` does that).',
  },
  Kubespray: kubeadm,
  kind: development,
  minikube: development,
  'Docker Desktop': development,
  k3s: {
    ...certificates('k3s certificate check', 'stop k3s, run `k3s certificate rotate` and start it again'),
    addMasters: joinServers,
  },
  RKE2: {
    ...certificates('rke2 certificate check', 'stop RKE2, run `rke2 certificate rotate` and start it again'),
    addMasters: joinServers,
  },
  kops: certificates('kops get keypairs', 'replace it with `kops rolling-update cluster --force`'),
  Holdfast: certificates('holdfast certs list', 'run `holdfast certs renew`'),
  Talos: {
    ...certificates('talosctl get KubernetesDynamicCerts -o yaml', 'reboot it'),
    listMembers: 'talosctl etcd members',
  },
  k0s: {
    listMembers: 'k0s etcd member-list',
    checkControlPlane:
      'Check that three controllers run in different zones (`k0s etcd member-list`), and that workers reach them through a load balancer.',
  },
  MicroK8s: { listMembers: 'microk8s status' },
  vcluster: {
    addWorkers: 'A vcluster may show only the nodes that run its pods. Inspect the host cluster.',
    checkControlPlane:
      "Inspect the host cluster, and check there that this cluster's control plane and datastore have replicas in several zones.",
  },
  OpenShift: {
    listMembers: 'oc describe etcd cluster',
    checkCertificates:
      'OpenShift renews them. Check that `oc get clusteroperators` shows no degraded operator.',
    renewCertificates:
      'Replace it if it is your own. Otherwise, check `oc describe clusteroperator kube-apiserver`.',
    spreadDns: 'Allow more nodes in `spec.nodePlacement`, with `oc edit dns.operator/default`.',
  },
}

/** The node of a k3s server that keeps the cluster's data in SQLite. */
export const sqliteNode = ({ nodes }: Facts, { masters }: Layout): string | undefined =>
  masters.length === 1 ? nodes.find(({ datastore }) => datastore === 'SQLite')?.name : undefined

/** Falls back to kubeadm only if it left its ConfigMap or, since dumps often lack that, its pod annotations. */
export const installerOf = (facts: Facts, layout: Layout): string | undefined =>
  layout.distribution ??
  (facts.kubeadm || facts.staticPods.some(({ isKubeadm }) => isKubeadm) ? 'kubeadm' : undefined)

/** Pure. */
export const adviceFor = (facts: Facts, layout: Layout): Advice => ({
  ...general,
  ...(layout.isManaged ? managed : byDistribution[installerOf(facts, layout) ?? '']),
  ...(sqliteNode(facts, layout) && {
    addMasters:
      'Back up /var/lib/rancher/k3s/server, and restart k3s with `--cluster-init`, which moves the data to etcd. Then join two more servers, in other zones.',
  }),
})

/** Completes a "Cannot …" title, and suggests `--exec` if that would query something. */
export const accessOf = ({ dumpCommand, hasAsked }: Facts, queried: string | false): string =>
  dumpCommand
    ? 'from a dump'
    : `with this kubeconfig${queried && !hasAsked ? ` (--exec queries ${queried})` : ''}`
