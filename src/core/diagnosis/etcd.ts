import { andList, counted } from '../../spec/nearest.ts'
import { majority } from '../quorum/majority.ts'
import { changeOf } from './changes.ts'
import { changedSettings, clear, editFix, isDataPath, otherDataFolders, revertFix } from './edits.ts'
import type { ExaminedHost, Facts } from './facts.ts'
import {
  ago,
  costs,
  type Fault,
  type Fix,
  inOrder,
  isRescuable,
  quoted,
  type Rule,
  restartKubelet,
  stopEtcd,
  sudo,
  withHoldfast,
} from './finding.ts'
import { firewallFix } from './firewall.ts'
import { isFull } from './host.ts'
import { hostAt, isBroken, podOf } from './links.ts'
import { fileAt, settingOf } from './settings.ts'

/** Faults of etcd's data and its cluster. */

/** Only the errors of etcd's storage. Sources: bbolt's panics, raft's log.go, and server/storage and corrupt.go in etcd. */
const damage =
  /freepages|reachable pages|page \d+|invalid (page|database|freelist)|checksum|crc mismatch|wal(pb)?: |(open|read|repair) WAL|snapshot file doesn't exist|recover v3 backend|open database|tocommit|unexpected (EOF|fault)|assertion failed|bucket \S+ |unmarshal mvccpb|find revision pair|data inconsistency|file size too small/i

/** bbolt also panics like this on damaged pages, but so does any bug. */
const panic = /runtime error: .*out of range/

/** These keep an intact database from opening too. */
const obstacle =
  /no space left|read-only file|permission denied|not permitted|allocate memory|too many open|timeout|locked|input\/output|mmap|a directory|no such file or directory$/i

function damageOn(host: ExaminedHost): string | undefined {
  const { crash = '' } = podOf(host, 'etcd') ?? {}
  // etcd repairs a torn log by itself, once it has room.
  if (damage.test(crash) && !obstacle.test(crash) && !host.disks.some(isFull)) return crash
  const file = fileAt(host, `${host.etcd?.folder}/member/snap/db`)
  return file?.error && `${file.path} has no valid header`
}

const hasQuorumWithout = ({ hosts }: Facts, { name }: ExaminedHost): boolean =>
  hosts.some((other) => other.name !== name && podOf(other, 'etcd')?.unready === '' && !other.etcd?.emptySign)

/** The order matters. With only an empty directory, kubeadm's first master bootstraps a second cluster. */
const rejoinAdvice = ({ name, etcd }: ExaminedHost): string =>
  `The other members have the data. With the kubelet and etcd stopped on ${name}, move ${etcd?.folder}/member away. On another master, run \`etcdctl member remove\` and \`etcdctl member add\` for ${name}. Put the --initial-cluster that it prints, and --initial-cluster-state=existing, into etcd.yaml on ${name}. Only then start the kubelet, or etcd bootstraps an empty cluster.`

const isAlone = ({ etcd }: ExaminedHost): boolean => (etcd?.peers.length ?? 0) <= 1
const previewCost = 'The command changes nothing, and shows what a recovery would lose.'
const rejoinCost = 'Nothing is lost, because the other members have every write.'

/** A lone member that lacks its data may have it elsewhere, after its directory was moved or its manifest edited. */
function otherDataFix(host: ExaminedHost): Fix | undefined {
  const { folder = '' } = host.etcd ?? {}
  const [found, ...more] = otherDataFolders(host)
  if (!found || more.length > 0 || !isAlone(host) || !podOf(host, 'etcd')) return undefined
  const cost = `The cluster continues from its state of ${ago(found.ageSeconds)}. ${folder} is kept.`
  const setting = [
    settingOf(host, 'etcd', 'volumes.etcd-data.hostPath.path'),
    settingOf(host, 'etcd', '--data-dir'),
  ].filter((one) => one !== undefined)
  const edited = setting.filter(({ value }) => value !== found.path)
  const fix =
    found.path === '/var/lib/etcd' &&
    editFix(
      host,
      edited.map((one) => ({ setting: one, to: found.path })),
    )
  if (fix) return { ...fix, advice: `${found.path} has a member's data. ${fix.advice}`, cost }
  return {
    advice: `${found.path} has a member's data. If that is this cluster's latest, copy it back.`,
    commands: [
      ...stopEtcd,
      ...clear(host, `${folder}/member`),
      sudo('mkdir', '-p', '-m', '700', folder),
      inOrder([
        sudo('test', '!', '-e', `${folder}/member`),
        sudo('cp', '-a', `${found.path}/member`, folder),
        restartKubelet,
      ]),
    ],
    cost,
  }
}

function dataFix(host: ExaminedHost, facts: Facts): Fix {
  const keep = `Copy ${host.etcd?.folder} before you try anything else.`
  if (hasQuorumWithout(facts, host)) return { advice: rejoinAdvice(host), commands: [], cost: rejoinCost }
  if (damageOn(host) && isRescuable(facts) && isAlone(host))
    return {
      advice:
        'Salvage it. That keeps the damaged data, and stops for your choice if there is a backup or the result is not exact.',
      commands: withHoldfast(facts, 'recover', '--yes'),
      cost: 'Nothing is lost without your consent.',
    }
  return (
    (!damageOn(host) && otherDataFix(host)) || {
      advice: `${keep} Then see which members and backups are left.`,
      commands: withHoldfast(facts, 'recover'),
      cost: previewCost,
    }
  )
}

/** etcd keeps working with the files that it has open. */
const deletedData = ({ name, etcd }: ExaminedHost): Fault => ({
  id: 'etcd-data-missing',
  link: 'host',
  when: 'boot',
  problem: `etcd on ${name} starts without its data`,
  evidence: [`It runs, but the host has no ${etcd?.folder}/member.`],
  fix: {
    advice: 'Do not restart etcd. Take a snapshot with `etcdctl snapshot save` now, and restore that.',
    commands: [],
    cost: 'Writes after the snapshot are lost.',
  },
})

const data: Rule = (host, facts) => {
  const { etcd, name } = host
  if (!etcd || etcd.unmounted) return undefined
  const isDeleted = !host.isMachine && fileAt(host, `${etcd.folder}/member`)?.type === 'missing'
  if (!isBroken(host, 'etcd')) return isDeleted && !etcd.emptySign ? deletedData(host) : undefined
  const fault = { link: 'etcd', when: 'now', fix: dataFix(host, facts) } as const
  const damaged = damageOn(host) ?? [podOf(host, 'etcd')?.crash ?? ''].find((crash) => panic.test(crash))
  if (damaged)
    return {
      ...fault,
      id: 'etcd-damaged',
      problem: `etcd's data on ${name} ${damageOn(host) ? 'is' : 'may be'} damaged`,
      evidence: [`It is in ${etcd.folder}/member.`, `The error is: ${damaged}`],
    }
  const removed = podOf(host, 'etcd')?.errors.find((error) => error.includes('permanently removed'))
  if (removed)
    return {
      ...fault,
      id: 'etcd-removed',
      problem: `${name} was removed from etcd`,
      evidence: quoted('etcd', removed),
    }
  if ((etcd.hasDatabase && etcd.hasLog) || host.isMachine) return undefined
  const redirected = changedSettings(host, 'etcd').filter(isDataPath)
  const isGuess = podOf(host, 'etcd')?.manifestError !== undefined || !podOf(host, 'etcd')
  const lacking = etcd.hasDatabase ? 'write-ahead log' : 'database'
  return {
    ...fault,
    id: 'etcd-data-missing',
    link: 'host',
    fix: revertFix(host, redirected) ?? fault.fix,
    problem: `etcd's data on ${name} is missing`,
    evidence: [
      ...redirected.map(changeOf),
      `${etcd.folder} has no ${lacking} in member/${etcd.hasDatabase ? 'wal' : 'snap/db'}.`,
      ...(isGuess ? ['Its manifest is unusable, and may have named another directory.'] : []),
    ],
  }
}

const alarm: Rule = (host, facts) => {
  const alarmOn = (one: ExaminedHost): string | undefined =>
    /^ALARM (\w+)/.exec(podOf(one, 'etcd')?.unready ?? '')?.[1]
  const name = alarmOn(host)
  if (!name) return undefined
  const fault = {
    link: 'etcd' as const,
    when: 'now' as const,
    evidence: [`It has raised the ${name} alarm.`],
  }
  if (name !== 'NOSPACE')
    return {
      ...fault,
      id: 'etcd-inconsistent',
      problem: `etcd on ${host.name} has found that its members' data differs`,
      fix: dataFix(host, facts),
    }
  return {
    ...fault,
    id: 'etcd-full',
    problem: `etcd on ${host.name} accepts no writes: its database has reached its quota`,
    fix: {
      advice: 'Compact and defragment it. If it stays full, raise --quota-backend-bytes in its manifest.',
      commands: withHoldfast(facts, 'etcd defrag'),
      cost: 'Old revisions are dropped, so watches start over. Each member pauses while it is defragmented.',
    },
  }
}

/** A member that runs, but that another one cannot connect to. */
const blockedPeer: Rule = (host, facts) => {
  const sources = facts.hosts.flatMap(({ name, etcd }) =>
    (etcd?.members ?? []).flatMap(({ address, error }) =>
      error && hostAt(facts, address) === host ? `From ${name}, port 2380 of ${address} gives: ${error}` : [],
    ),
  )
  if (sources.length === 0 || !podOf(host, 'etcd')?.isRunning) return undefined
  return {
    id: 'etcd-unreachable',
    link: 'etcd',
    when: 'now',
    problem: `other members cannot connect to etcd on ${host.name}`,
    evidence: sources,
    fix: firewallFix(host, 2380),
  }
}

/** @param isLossless each of two members has every acknowledged write */
const quorumFix = (names: string, facts: Facts, isLossless: boolean): Fix => ({
  advice: `Start ${names}, and the cluster returns by itself. Only if that is impossible, ${isLossless ? 'continue with one master' : 'see what a recovery would keep'}.`,
  commands: withHoldfast(facts, 'recover', isLossless ? '--yes' : ''),
  cost: isLossless ? 'No write is lost. The other member is removed, and has to join again.' : previewCost,
})

/** Members whose hosts could be examined have their own causes. Only the first master that knows of others reports them. */
const absentMembers: Rule = (host, facts): Fault | undefined => {
  if (facts.hosts.find(({ etcd }) => etcd?.members) !== host) return undefined
  const members = host.etcd?.members ?? []
  const absent = members.filter(({ address, error }) => error && hostAt(facts, address)?.role !== 'master')
  if (absent.length === 0) return undefined
  const names = andList(absent.map(({ name, address }) => name || address))
  const evidence = absent.map(
    ({ address, error }) => `From ${host.name}, port 2380 of ${address} gives: ${error}`,
  )
  const hasQuorum = members.length - absent.length >= majority(members.length)
  const fault = { link: 'etcd', when: 'now' } as const
  if (hasQuorum)
    return {
      ...fault,
      link: 'endpoint',
      id: 'master-down',
      problem: `etcd on ${names} is down`,
      evidence,
      fix: {
        advice: `Start ${names}, or replace what is lost. Until then, etcd tolerates fewer failures.`,
        commands: [],
        cost: costs.none,
      },
    }
  return {
    ...fault,
    id: 'quorum-lost',
    problem: `etcd has lost quorum: it needs ${names}`,
    evidence: [
      `It has ${counted(members.length, 'member')}, and needs ${majority(members.length)} of them.`,
      ...evidence,
    ],
    fix: quorumFix(names, facts, members.length === 2),
  }
}

/** kubelet kills a member that has no quorum, and then waits for minutes. Only its database then knows the others. */
const absentPeers: Rule = (host, facts) => {
  const [pod, peers] = [podOf(host, 'etcd'), host.etcd?.peers ?? []]
  if (host !== facts.hosts.find(({ etcd }) => etcd) || facts.hosts.some(({ etcd }) => etcd?.members))
    return undefined
  if (!pod || pod.unready === '' || pod.crash || pod.startError || isBroken(host, 'kubelet')) return undefined
  const absent = facts.absent.filter(
    ({ address, reason }) =>
      peers.some((peer) => peer.address === address) && /cannot be reached|not a node/.test(reason),
  )
  if (absent.length === 0 || peers.length - absent.length >= majority(peers.length)) return undefined
  const names = andList(absent.map(({ name }) => name))
  return {
    id: 'quorum-lost',
    link: 'etcd',
    when: 'now',
    problem: `etcd has probably lost quorum: it needs ${names}`,
    evidence: [`It logs no error. Its database lists ${names}, which may also be former members.`],
    fix: quorumFix(names, facts, peers.length === 2),
  }
}

const emptyCluster: Rule = (host, facts) => {
  const { emptySign, unmounted, folder, isNew } = host.etcd ?? {}
  if (!emptySign || unmounted || host.isMachine) return undefined
  const moved = changedSettings(host, 'kube-apiserver').filter(({ key }) =>
    /^--etcd-(prefix|servers)/.test(key),
  )
  return {
    id: 'cluster-empty',
    link: 'host',
    when: 'now',
    problem: `the cluster on ${host.name} looks empty`,
    evidence: [
      `For the kubeadm-config ConfigMap, the API says: ${emptySign}`,
      `etcd's --data-dir is ${folder}.`,
      ...moved.map(changeOf),
      isNew
        ? `${folder} was created since the host booted, so etcd has started without its data.`
        : 'Either etcd has started without its data or on damaged data, or the permissions of admin.conf were deleted.',
    ],
    fix:
      revertFix(host, moved) ??
      (hasQuorumWithout(facts, host)
        ? {
            advice: `Stop this master now, so that no client uses it. ${rejoinAdvice(host)}`,
            commands: stopEtcd,
            cost: 'Whatever clients have written to the empty cluster is lost.',
          }
        : (otherDataFix(host) ?? {
            advice: `Stop the kubelets of the other nodes, so that their pods keep running. Look for a disk that belongs on ${folder}, and otherwise see what is left of the data.`,
            commands: withHoldfast(facts, 'recover'),
            cost: previewCost,
          })),
  }
}

const externalEtcd: Rule = (host) => {
  const pod = podOf(host, 'kube-apiserver')
  const sign = [pod?.unready, pod?.crash].find((text) =>
    /etcd|storage factory|creating leases/.test(text ?? ''),
  )
  const isEdited = settingOf(host, 'kube-apiserver', '--etcd-servers')?.earlier
  if (host.etcd || host.isMachine || !sign || isEdited) return undefined
  return {
    id: 'external-etcd',
    link: 'kube-apiserver',
    when: 'now',
    problem: `kube-apiserver on ${host.name} cannot use its external etcd`,
    evidence: [`It uses ${andList(host.apiserver?.etcdServers ?? [])}.`, ...quoted('It', sign)],
    fix: {
      advice: 'Check etcd on those hosts, which Holdfast does not examine.',
      commands: [],
      cost: costs.none,
    },
  }
}

export const etcdRules: Rule[] = [
  data,
  emptyCluster,
  alarm,
  blockedPeer,
  absentMembers,
  absentPeers,
  externalEtcd,
]

export type DataState = 'present' | 'damaged' | 'missing' | 'unknown'

/** `present` means only that the files are there. A diagnosis has no time to read all of them. */
export function dataStateOf(host: ExaminedHost): DataState | undefined {
  const { etcd } = host
  if (!etcd) return undefined
  if (etcd.unmounted || etcd.emptySign) return 'unknown'
  if (damageOn(host) || podOf(host, 'etcd')?.unready === 'ALARM CORRUPT') return 'damaged'
  return etcd.hasDatabase && etcd.hasLog ? 'present' : 'missing'
}
