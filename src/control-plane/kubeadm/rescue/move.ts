import { HoldfastError, InvalidInputError, messageOf } from '../../../base/errors.ts'
import { retry } from '../../../base/until.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { ConfigMap, Pod } from '../../../kube/api/objects.ts'
import { isPodNetwork, reusesKubeconfig } from '../../../kube/kubeadm/pod-clients.ts'
import { flagIn, hostIn } from '../../../kube/kubeadm/static-pod.ts'
import { andList, truncated } from '../../../spec/nearest.ts'
import type { Rescue, RescueStep } from '../../control-plane.ts'
import { restartDaemonSetPods } from '../../restart-daemonsets.ts'
import { readHostFacts } from '../host/facts.ts'
import { configMapPath } from '../observe/observe.ts'
import type { Move } from '../revisions/moves.ts'
import { waitingForApi } from '../steps/step-context.ts'
import { movedFiles, moveOf, movePaths, withMoves } from './moved-files.ts'
import { isMaster, observeForRescue, type RescueHost } from './observe.ts'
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

const kind = 'move'

/**
 * Plans how the cluster follows its masters to their new addresses. Changes nothing.
 * @param publish tells the other operators
 * @throws InvalidInputError
 */
export async function planMove(
  connect: Connect,
  publish: (moves: readonly Move[]) => Promise<void>,
): Promise<Rescue | undefined> {
  const hosts = await observeForRescue(connect(), kind, movePaths)
  const moves = hosts.flatMap((host) => moveOf(host) ?? [])
  if (moves.length === 0) return undefined
  const shared = moves.find(({ name, to }) => moves.some((other) => other.name !== name && other.to === to))
  if (shared)
    throw new InvalidInputError(
      `Several masters would move to ${shared.to}`,
      [],
      'Check their networks. Nothing was changed.',
    )
  const absent = (connect().cluster.spec.hosts ?? []).filter(
    ({ name }) => !hosts.some((host) => host.name === name),
  )
  const hasMoved = ({ name }: RescueHost): boolean => moves.some((move) => move.name === name)
  const planned = await Promise.all(
    hosts.map(async (host) => ({ ...host, files: await movedFiles(host, moves) })),
  )
  const due = planned.filter(({ files }) => Object.keys(files).length > 0)
  const touched = planned.filter((host) => due.includes(host) || host.originals.size > 0)
  const described = andList(moves.map(({ name, from, to }) => `${name} from ${from} to ${to}`))
  const masters = hosts.filter(isMaster)
  return {
    // The masters come first, because their previous files are what tells a rerun the old addresses.
    steps: [
      ...rescueNodes(
        connect,
        due.filter(hasMoved),
        () =>
          `Move ${described}: rewrite the manifests, certificates and kubeconfigs, and restart the control plane`,
        ({ files }) => ({ kind, files, renews: false, restartsControlPlane: true }),
      ),
      ...rescueNodes(
        connect,
        due.filter((host) => !hasMoved(host)),
        (where) => `Point ${where} at the new address, and restart the kubelet`,
        ({ files }) => ({ kind, files, renews: false, restartsControlPlane: false }),
      ),
    ],
    // Members reconnect as long as one of them is still where the others expect it.
    losesQuorum: masters.length > 1 && masters.every(hasMoved),
    finishing: [
      updateMembers(connect, moves, masters),
      untilApiIsUp(connect),
      untilNodesReport(connect, touched),
      updateConfigMaps(connect, moves, hosts),
      { title: 'Record the new address for other operators', run: () => publish(moves) },
      endRescue(connect, kind, touched),
    ],
    notes: [
      wayBack(kind),
      ...(absent.length > 0
        ? [
            `Once ${listed(absent)} can be reached, replace the old address in /etc/kubernetes/kubelet.conf there, and restart the kubelet. With agents, run \`holdfast update cluster --yes\` instead.`,
          ]
        : []),
      'Kubeconfigs elsewhere, DNS records and your own load balancers need the new address too.',
    ],
  }
}

/** A member that has fallen behind gets its snapshot at the listed URL, so any other may have to make the change. */
const updateMembers = (
  connect: Connect,
  moves: readonly Move[],
  masters: readonly RescueHost[],
): RescueStep => ({
  title: "Update etcd's member list",
  async run() {
    const context = connect()
    const own = masters.map(({ name, facts: { pods } }) => ({
      member: flagIn(pods, 'etcd', 'name'),
      address: hostIn(flagIn(pods, 'etcd', 'advertise-client-urls')),
      to: moves.find((move) => move.name === name)?.to,
    }))
    await retry(async () => {
      const { clients } = await context.etcd()
      const { client, members } = await Promise.any(
        own.map(async ({ address, to }) => {
          const client = clients.of({ address: to ?? address }, 'main')
          return { client, ...(await client.memberList()) }
        }),
      ).catch(({ errors }: AggregateError) => Promise.reject(errors[0]))
      for (const { id, name, peerUrls } of members) {
        const to = own.find(({ member }) => member === name)?.to
        const next = peerUrls.map((url) => (to ? url.replace(/(?<=\/\/)[\d.]+(?=:)/, to) : url))
        if (next.join() !== peerUrls.join()) await client.memberUpdate(id, next)
      }
    }, waitOptions).catch((error: unknown) => {
      throw new HoldfastError(
        'no-master',
        `The files are in place, but etcd has no quorum. ${messageOf(error)}`,
        {
          remedy: `Start any master that is down. \`holdfast recover ${context.cluster.metadata.name}\` then shows what is left to do.`,
        },
      )
    })
  },
})

export const updateConfigMaps = (
  connect: Connect,
  moves: readonly Move[],
  hosts: readonly Pick<RescueHost, 'name'>[],
): RescueStep => ({
  title: "Update kubeadm's ConfigMaps, and restart kube-proxy and the pod network",
  async run(progress) {
    const context = waitingForApi(connect())
    const api = await context.api()
    const followed = moves.map(({ from, to }) => `${from}>${to}`).join()
    for (const path of ['kubeadm-config', 'cluster-info', 'kube-proxy'].map(configMapPath)) {
      const { metadata, data = {} } = (await api.tryGet<ConfigMap>(path)) ?? {}
      const changed = Object.entries(data).filter(([, text]) => withMoves(text, moves) !== text)
      if (changed.length === 0 || metadata?.annotations?.[movedAnnotation] === followed) continue
      await api.patch(path, {
        metadata: { annotations: { [movedAnnotation]: followed } },
        data: Object.fromEntries(changed.map(([key, text]) => [key, withMoves(text, moves)])),
      })
    }
    const isDue = (pod: Pod): boolean =>
      pod.metadata?.labels?.['k8s-app'] === 'kube-proxy' ||
      reusesKubeconfig(pod) ||
      (isPodNetwork(pod) && moves.some(({ name }) => name === pod.spec?.nodeName))
    const { host } = await context.readyMaster()
    // Nothing would create the pods again.
    if ((await readHostFacts(host)).stopped.includes('kube-controller-manager'))
      context.warn('Restart kube-proxy and the pod network once the controller-manager runs.')
    else await restartDaemonSetPods(api, hosts, progress, isDue)
    const others = await stillNaming(api, moves)
    if (others.length > 0) context.warn(`These still have the old address: ${andList(truncated(others, 10))}`)
  },
})

/** Says which moves a ConfigMap has followed, so that a rerun does not follow one move with another. */
const movedAnnotation = 'holdfast.dev/moved'

/** Such as the API address in Cilium's or Calico's settings. Their owners would undo a change. */
async function stillNaming(api: KubeApi, moves: readonly Move[]): Promise<string[]> {
  const gone = moves.filter(({ from }) => !moves.some(({ to }) => to === from))
  const found: string[] = []
  for (const path of ['/api/v1/configmaps', '/apis/apps/v1/daemonsets', '/apis/apps/v1/deployments'])
    await api.each<ConfigMap & { spec?: unknown }>(path, ({ metadata, data, spec }) => {
      const text = JSON.stringify([data, spec])
      if (withMoves(text, gone) !== text)
        found.push(`${path.replace(/.*\/|s$/g, '')} ${metadata?.namespace}/${metadata?.name}`)
    })
  return found
}
