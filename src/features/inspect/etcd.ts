import { hasQuorum, majority } from '../../core/quorum/majority.ts'
import { isNearlyFull } from '../../core/quorum/space.ts'
import { defaultQuotaBytes } from '../../kube/etcd/space.ts'
import { accessOf, adviceFor, sqliteNode } from './advice.ts'
import { confirmedByAgents } from './agent-reports.ts'
import { type Facts, flagOf, hostOf, hostsInFlag, isLoopback } from './facts.ts'
import { anyRemains, type Dependency, type Finding, finding, someOf } from './finding.ts'
import type { Layout } from './layout.ts'
import { isQueryable } from './query-nodes.ts'

interface Voter {
  name: string
  /** Undefined if its address matches no node. */
  node: string | undefined
  works: boolean
}

interface Membership {
  voters: Voter[]
  /** Where the voter list comes from, shown as evidence. */
  source: string
  /** Whether the list comes from etcd itself. If not, there may be more members. */
  isConfirmed: boolean
}

const nodeAt = (peerUrls: readonly string[], layout: Layout): string | undefined =>
  peerUrls.map((url) => layout.ownerOf(hostOf(url))).find(Boolean)

/** The etcd voters, from the most reliable source available. Pure. */
export function membershipOf({ members, nodes }: Facts, layout: Layout): Membership {
  if (members) {
    const voters = members
      .filter(({ isLearner }) => !isLearner)
      .map(({ name, peerUrls, status }) => {
        const node = nodeAt(peerUrls, layout)
        return { name: node ?? (name || peerUrls.join()), node, works: status !== undefined }
      })
    return { voters, source: '`etcdctl member list`', isConfirmed: true }
  }
  const pods = layout.podsOf('etcd')
  const labelled = nodes.filter(({ roles }) => roles.includes('etcd'))
  if (labelled.length > 0) {
    // k3s and RKE2 mirror the etcd member list in a Node condition, and remove a member when its Node is deleted.
    const voters = labelled.map(({ name, isUp, isVoter }) => ({
      name,
      node: name,
      works: isUp && isVoter !== false && pods.every(({ node, isReady }) => node !== name || isReady),
    }))
    const isConfirmed = labelled.every(({ isVoter }) => isVoter !== undefined)
    return { voters, source: 'the Nodes with the etcd role', isConfirmed }
  }
  const voters = new Map<string, Voter>()
  for (const apiserver of layout.podsOf('kube-apiserver'))
    for (const host of hostsInFlag(apiserver, 'etcd-servers')) {
      const node = isLoopback(host) ? apiserver.node : layout.ownerOf(host)
      const works = node === undefined || (pods.length === 0 && layout.isUp(node))
      // If there are etcd pods, a loopback address may be a proxy, and an unknown host may be a member's alias.
      if (pods.length === 0 || (node && !isLoopback(host)))
        voters.set(node ?? host, { name: node ?? host, node, works })
    }
  for (const { node, isReady } of pods)
    voters.set(node, { name: node, node, works: isReady && layout.isUp(node) })
  const source = pods.length > 0 ? 'the etcd pods' : "the apiservers' --etcd-servers"
  // OpenShift's etcd operator keeps one member on each master.
  const isConfirmed = layout.distribution === 'OpenShift' && layout.masters.every((node) => voters.has(node))
  return confirmedByAgents({ voters: [...voters.values()], source, isConfirmed }, nodes)
}

/** A quorum must survive, along with an apiserver that can reach one of its members. Pure. */
export function etcdDependencies(facts: Facts, layout: Layout): Dependency[] {
  if (layout.isManaged) return []
  const sqlite = sqliteNode(facts, layout)
  if (sqlite)
    return [
      {
        check: 'datastore',
        title: `The data is in SQLite on ${sqlite}`,
        evidence: ['This k3s server has neither the etcd role nor a datastore endpoint'],
        remedy: adviceFor(facts, layout).addMasters,
        holds: anyRemains([sqlite]),
      },
    ]
  const membership = membershipOf(facts, layout)
  const { voters, source, isConfirmed } = membership
  const working = voters.filter(({ works }) => works)
  const broken = voters.filter(({ works }) => !works).map(({ name }) => name)
  // Removing a member that only looks unhealthy can cost the quorum.
  const repair = facts.members
    ? 'Repair the unhealthy members. If one is gone for good, take a snapshot and run `etcdctl member remove`.'
    : `Check those nodes and their etcd logs, and repair them. \`${adviceFor(facts, layout).listMembers}\` lists the members.`
  const quorum: Dependency = {
    check: 'etcd-quorum',
    title: quorumTitle(voters, facts),
    evidence: [`From ${source}`, ...(broken.length > 0 ? [`Unhealthy: ${someOf(broken)}`] : [])],
    remedy: broken.length > 0 ? repair : 'Run three or five members, with fewer than half in any one zone.',
    holds: (isLost) => hasQuorum(voters.length, working.filter(({ node }) => !node || !isLost(node)).length),
  }
  const isOutside = voters.length === 0 || working.some(({ node }) => !node)
  return [
    ...(voters.length > 0 ? [quorum] : []),
    ...(isConfirmed && !isOutside ? [] : [unseenMembers(membership, isOutside, layout, facts)]),
    ...remoteEtcd(layout),
  ]
}

function quorumTitle(voters: readonly Voter[], { nodes }: Facts): string {
  const size = voters.length
  const working = voters.filter(({ works }) => works).map(({ name }) => name)
  if (size === 1) return `etcd has a single member, on ${voters[0]?.name}`
  const byZone = Map.groupBy(voters, ({ node }) => nodes.find(({ name }) => name === node)?.zone)
  if (size > 2 && working.length === size)
    for (const [zone, some] of byZone)
      if (zone && !hasQuorum(size, size - some.length))
        return `${some.length} of the ${size} etcd members are in zone ${zone}: ${someOf(some.map(({ name }) => name))}`
  return `etcd needs ${majority(size)} of its ${size} members, and ${working.length > 0 ? `is healthy on ${someOf(working)}` : 'none is healthy'}`
}

function unseenMembers(
  { voters, source }: Membership,
  isOutside: boolean,
  layout: Layout,
  facts: Facts,
): Dependency {
  const unknown = {
    check: 'etcd-members',
    name: 'etcd',
    suspects: [...layout.masters, ...voters.flatMap(({ node }) => node ?? [])],
    isAnywhere: isOutside,
  }
  if (layout.distribution === 'k3s' && voters.length === 0)
    return {
      ...unknown,
      title: 'Cannot determine where the k3s datastore runs',
      evidence: [
        facts.nodes.some(({ datastore }) => datastore === 'external')
          ? 'The servers have a datastore endpoint, whose address k3s hides'
          : 'No node has the etcd role, so k3s uses SQLite or an external database',
      ],
      remedy: 'Check that the database survives the loss of any machine or zone.',
    }
  const outside = voters.filter(({ node }) => !node).map(({ name }) => name)
  const command = adviceFor(facts, layout).listMembers
  const access = accessOf(facts, layout.podsOf('etcd').some(isQueryable) && 'the etcd pod')
  const evidence = isOutside
    ? outside.length > 0
      ? `No node has the address of ${someOf(outside)}`
      : 'No pod, label or flag shows where the data is kept'
    : `From ${source}: ${someOf(voters.map(({ name }) => name))}. A stale member would not appear there, but would still count towards the cluster size`
  return {
    ...unknown,
    title: isOutside
      ? 'Cannot determine from Kubernetes where etcd runs'
      : `Cannot list the etcd members ${access}`,
    evidence: [evidence],
    remedy: `List the members with \`${command}\`. Check that each one is running, and that no machine or zone has half of them.`,
  }
}

/** An apiserver uses only the members that its flag lists. */
function remoteEtcd(layout: Layout): Dependency[] {
  const apiservers = layout
    .podsOf('kube-apiserver')
    .filter(({ node, isReady }) => isReady && layout.isUp(node))
    .map((pod) => ({
      node: pod.node,
      uses: hostsInFlag(pod, 'etcd-servers').map((host) =>
        isLoopback(host) ? pod.node : layout.ownerOf(host),
      ),
    }))
  const remote = apiservers.filter(
    ({ node, uses }) => uses.length > 0 && !uses.includes(node) && !uses.includes(undefined),
  )
  if (remote.length === 0) return []
  return [
    {
      check: 'etcd-servers',
      title: `Apiservers reach etcd only through ${someOf(remote.flatMap(({ uses }) => uses.map(String)))}`,
      evidence: [`kube-apiserver --etcd-servers on ${someOf(remote.map(({ node }) => node))}`],
      remedy: "List each master's local member, or all members, in --etcd-servers.",
      holds: (isLost) =>
        apiservers.some(
          ({ node, uses }) => !isLost(node) && uses.some((member) => !member || !isLost(member)),
        ),
    },
  ]
}

/** Finds stale members, an even member count, alarms and a nearly full database. Pure. */
export function etcdFindings(facts: Facts, layout: Layout): Finding[] {
  if (layout.isManaged || sqliteNode(facts, layout)) return []
  const { voters, source } = membershipOf(facts, layout)
  const even = finding('warning', {
    check: 'etcd-even',
    title: `etcd has ${voters.length} members, which tolerate no more failures than ${voters.length - 1}`,
    evidence: [`From ${source}: ${someOf(voters.map(({ name }) => name))}`],
    remedy: 'Run three or five members.',
    ...(voters.length === 2 &&
      voters.some(({ node }) => node && layout.isMaster(node)) && { partOf: 'etcd-quorum' }),
  })
  const unreachable = (facts.members ?? [])
    .filter(({ status }) => !status)
    .map(({ name, peerUrls, isLearner }) => {
      const node = nodeAt(peerUrls, layout)
      return finding('warning', {
        check: 'etcd-leftover',
        title: `etcd ${isLearner ? 'learner' : 'member'} ${name || peerUrls.join()} ${name ? 'is unreachable' : 'has never started'}`,
        evidence: [`Its address is ${peerUrls.join(', ')}, which belongs to ${node ?? 'no node'}`],
        remedy: 'Start it, or remove it with `etcdctl member remove ID`; `etcdctl member list` shows the ID.',
      })
    })
  const errors = [...new Set(facts.members?.flatMap(({ status }) => status?.errors ?? []))]
  const alarm = finding('failure', {
    check: 'etcd-alarm',
    title: 'etcd reports an error',
    evidence: errors.map((error) => error.trim()),
    remedy:
      'For NOSPACE, run `etcdctl compact`, `etcdctl defrag` and `etcdctl alarm disarm`. Replace a CORRUPT member.',
  })
  return [
    ...(errors.length > 0 ? [alarm] : []),
    ...unreachable,
    ...(voters.length > 0 && voters.length % 2 === 0 ? [even] : []),
    ...spaceFindings(facts, layout),
  ]
}

function spaceFindings({ members = [], etcdBytes = 0, gaps, dumpCommand }: Facts, layout: Layout): Finding[] {
  const statuses = members.flatMap(({ status }) => status ?? [])
  const sizeBytes = Math.max(etcdBytes, ...statuses.map((status) => status.sizeBytes))
  const reported = statuses.flatMap(({ quotaBytes }) => quotaBytes ?? [])
  const flagged = layout
    .podsOf('etcd')
    .filter(isQueryable)
    .map((pod) => Number(flagOf(pod, 'quota-backend-bytes')) || defaultQuotaBytes)
  const quotas = reported.length > 0 ? reported : flagged
  // A negative value disables the quota.
  const quotaBytes = quotas.length > 0 ? Math.min(...quotas.filter((bytes) => bytes > 0)) : defaultQuotaBytes
  const mebibytes = (bytes: number): string => `${Math.round(bytes / 2 ** 20)} MiB`
  const check = 'etcd-quota'
  if (sizeBytes === 0 && !dumpCommand && !gaps.some(({ what }) => what.includes("etcd's size")))
    return [
      finding('unknown', {
        check,
        title: 'Cannot determine the etcd database size',
        evidence: ['The apiserver metrics do not include apiserver_storage_size_bytes'],
        remedy: 'Compare the size in `etcdctl endpoint status` with --quota-backend-bytes.',
      }),
    ]
  if (!isNearlyFull(sizeBytes, quotaBytes)) return []
  return [
    finding(quotas.length > 0 ? 'warning' : 'unknown', {
      check,
      title:
        quotas.length > 0
          ? 'etcd is near its quota, and will reject writes once it is reached'
          : 'etcd may be near its quota',
      evidence: [
        `The database is ${mebibytes(sizeBytes)}, and ${quotas.length > 0 ? 'its' : 'the default'} quota is ${mebibytes(quotaBytes)}`,
      ],
      remedy:
        'Run `etcdctl defrag` on one member at a time, delete what you do not need, or raise --quota-backend-bytes.',
    }),
  ]
}
