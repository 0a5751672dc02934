import { error, InvalidInputError, type Problem, succeeds } from '../../../base/errors.ts'
import { retry } from '../../../base/until.ts'
import { kubeApi } from '../../../kube/api/api.ts'
import type { ConfigMap } from '../../../kube/api/objects.ts'
import { readinessPath } from '../../../kube/balancer/render.ts'
import { isPodNetwork } from '../../../kube/kubeadm/pod-clients.ts'
import { andList } from '../../../spec/nearest.ts'
import type { Renewal, RescueStep } from '../../control-plane.ts'
import { restartDeployment } from '../../old-keys.ts'
import { restartDaemonSetPods } from '../../restart-daemonsets.ts'
import { readExternalEtcd } from '../host/external-etcd.ts'
import { kubeletPaths } from '../host/paths.ts'
import { nodesAuthority } from '../manifests/needed-files.ts'
import { configMapPath } from '../observe/observe.ts'
import { authorityFiles } from '../pki/rotation-stages.ts'
import { checkKubeconfigs } from '../steps/masters.ts'
import { type StepContext, untilReady, waitingForApi } from '../steps/step-context.ts'
import { planEtcdRenewal } from './etcd-renewal.ts'
import { holdsKeys, isMaster, observeForRescue, type RescueHost } from './observe.ts'
import {
  type Authority,
  authorityCopies,
  needsKubeletCertificate,
  nodeCertificates,
  renewalPaths,
  validAuthorities,
  withValidAuthority,
} from './renewed-files.ts'
import {
  type Connect,
  endRescue,
  listed,
  rescueNodes,
  untilApiIsUp,
  untilNodesReport,
  waitOptions,
  wayBack,
} from './steps.ts'

const kind = 'renewal'
const maxSkewMs = 5 * 60_000

type Planned = RescueHost & { files: Record<string, string> }

/**
 * Plans the renewal of what kubelet and kubeadm cannot renew once it has expired. Changes nothing.
 * @throws InvalidInputError if a clock or a key is wrong
 */
export async function planRenewal(connect: Connect): Promise<Renewal> {
  const external = await readExternalEtcd(connect().masters)
  const paths = renewalPaths.filter((path) => !external || !path.startsWith(authorityFiles['etcd-ca']))
  const hosts = await observeForRescue(connect(), kind, paths)
  const ofEtcd = external && (await planEtcdRenewal(connect, external, hosts))
  const { authorities, problems } = await validAuthorities(hosts)
  problems.push(...(ofEtcd?.problems ?? []))
  const ca = authorities.find(({ path }) => path === nodesAuthority)
  const planned: Planned[] = []
  for (const host of hosts) {
    const files = authorityCopies(host, authorities)
    const kubeconfig = files[kubeletPaths.kubeconfig] ?? host.texts.get(kubeletPaths.kubeconfig) ?? ''
    planned.push({
      ...host,
      files: { ...files, ...(ca?.keyPem && (await nodeCertificates(host, ca, kubeconfig))) },
    })
  }
  const resigned = authorities.filter(({ path }) =>
    planned.some((one) => holdsKeys(one) && path in one.files),
  )
  // etcd members keep their connections, but none could reconnect alone.
  const hasExpiredEtcdCa = planned
    .filter(isMaster)
    .every(({ files }) => `${authorityFiles['etcd-ca']}.crt` in files)
  const isSuspect = resigned.length > 0 || hosts.some(cannotServe)
  const isDown = isSuspect && (hasExpiredEtcdCa || !(await isApiUp(connect())))
  const [masters, others] = [
    planned.filter((host) => isDown && holdsKeys(host)),
    planned.filter((host) => !(isDown && holdsKeys(host)) && Object.keys(host.files).length > 0),
  ]
  const unkeyed = ca?.keyPem ? [] : hosts.filter(needsKubeletCertificate)
  refuse(
    [...problems, ...(ca ? missingKey(unkeyed) : [])],
    [...(problems.length > 0 ? hosts : [...masters, ...others]), ...(ofEtcd?.changed ?? [])],
  )
  const touched = planned.filter((host) => [...masters, ...others].includes(host) || host.originals.size > 0)
  const hasNewCa = touched.some(
    ({ files, originals }) => nodesAuthority in files || originals.has(nodesAuthority),
  )
  const isDownOrUnfinished =
    isDown || hosts.some((host) => isMaster(host) && host.originals.has(nodesAuthority))
  const names = andList(resigned.map(({ path }) => path.replace(/.*\/pki\//, '')))
  const cas = resigned.length > 0 ? `Install ${names}, signed again with the same key. ` : ''
  const needsRestart = (host: Planned): boolean =>
    isMaster(host) && resigned.some(({ path }) => path in host.files)
  return {
    // The other nodes come first, so that they report before a controller-manager could evict their pods.
    steps: [
      ...(ofEtcd?.steps ?? []),
      ...rescueNodes(
        connect,
        others.filter((host) => !needsRestart(host)),
        (where) => `Replace the expired or expiring certificates on ${where}, and restart the kubelet`,
        ({ files }) => ({ kind, files, renews: false, restartsControlPlane: false }),
      ),
      ...others.filter(needsRestart).map((master) => restartInTurn(connect, master)),
      ...rescueNodes(
        connect,
        masters,
        (where) => `${cas}Renew all certificates on ${where}, and restart the control plane`,
        (host) => ({ kind, files: host.files, renews: true, restartsControlPlane: isMaster(host) }),
      ),
    ],
    finishing: [
      ...(touched.length === 0
        ? []
        : [
            untilApiIsUp(connect),
            untilNodesReport(connect, touched),
            ...(ca && hasNewCa ? [publishAuthority(connect, ca, touched, isDownOrUnfinished)] : []),
            ...(masters.some(isMaster) ? [tryKubeconfigs(connect, masters.filter(isMaster))] : []),
            endRescue(connect, kind, touched),
          ]),
      ...(ofEtcd?.finishing ?? []),
    ],
    notes: [
      ...(touched.length > 0 ? [wayBack(kind)] : []),
      ...(hasNewCa
        ? ['Other pods that use the API need a restart, and kubeconfigs elsewhere need the new ca.crt.']
        : []),
    ],
    renewsMasters: masters.length > 0,
  }
}

/** For a master of a working cluster, such as one that was down when the others got the valid CA. */
const restartInTurn = (connect: Connect, { name, host, files }: Planned): RescueStep => ({
  title: `Install the valid CA on ${name}, renew its certificates, and restart its control plane`,
  async run() {
    await connect().agents.run(host, 'repair-node', { kind, files, renews: true, restartsControlPlane: true })
    await untilReady(connect(), host)
  },
})

/** An expired admin.conf is no outage, so this also asks without a certificate, which `/readyz` allows by default. */
function isApiUp({ api, masters, apiserverOn }: StepContext): Promise<boolean> {
  const anonymous = masters.map(async (host) => {
    const { cert: _cert, key: _key, ...connection } = await apiserverOn(host)
    const client = kubeApi(connection)
    await client.rawGet(readinessPath).finally(() => client.close())
  })
  return succeeds(Promise.any([api(), ...anonymous]))
}

const tryKubeconfigs = (connect: Connect, masters: readonly RescueHost[]): RescueStep => ({
  title: "Try the masters' kubeconfigs at their endpoints",
  async run() {
    const context = connect()
    await Promise.all(masters.map(({ host }) => checkKubeconfigs(context, host)))
  },
})

/** The cluster runs without its administrators' certificates. */
const cannotServe = (host: RescueHost): boolean =>
  isMaster(host) && host.facts.expired.some((file) => !/admin\.conf$|healthcheck/.test(file))

const missingKey = (hosts: readonly RescueHost[]): Problem[] =>
  hosts.length === 0
    ? []
    : [
        error(
          'cluster',
          `the kubelet on ${listed(hosts)} needs a certificate, but no master has pki/ca.key`,
          'Put it into /etc/kubernetes on a master.',
        ),
      ]

/** @param hosts those whose certificates look expired, which a wrong clock would explain too */
function refuse(problems: readonly Problem[], hosts: readonly Pick<RescueHost, 'name' | 'skewMs'>[]): void {
  const clocks = [...new Map(hosts.map((host) => [host.name, host])).values()]
    .filter(({ skewMs }) => skewMs > maxSkewMs)
    .map(({ name, skewMs }) =>
      error(
        name,
        `the clock of ${name} differs from this computer's by ${Math.round(skewMs / 60_000)} minutes`,
        'Correct the wrong one. The certificates may then be valid.',
      ),
    )
  if (clocks.length + problems.length > 0)
    throw new InvalidInputError(
      'The certificates cannot be renewed',
      [...clocks, ...problems],
      'Nothing was changed.',
    )
}

/** Pods read the CA once. The controller-manager has to publish it before they restart. */
const publishAuthority = (
  connect: Connect,
  ca: Authority,
  hosts: readonly RescueHost[],
  isEverywhere: boolean,
): RescueStep => ({
  title: 'Publish the CA, and restart kube-proxy, the pod network and CoreDNS',
  async run(progress) {
    const api = await waitingForApi(connect()).api()
    const path = configMapPath('cluster-info')
    const kubeconfig = withValidAuthority((await api.tryGet<ConfigMap>(path))?.data?.['kubeconfig'] ?? '', ca)
    if (kubeconfig) await api.patch(path, { data: { kubeconfig } })
    await retry(async () => {
      const { data } = await api.get<ConfigMap>(configMapPath('kube-root-ca.crt'))
      if (!data?.['ca.crt']?.includes(ca.certPem))
        throw new Error('the controller-manager has not published the CA')
    }, waitOptions)
    await restartDaemonSetPods(
      api,
      hosts,
      progress,
      (pod) => pod.metadata?.namespace === 'kube-system' || isPodNetwork(pod),
    )
    for (const name of isEverywhere ? ['coredns', 'metrics-server'] : []) await restartDeployment(api, name)
  },
})
