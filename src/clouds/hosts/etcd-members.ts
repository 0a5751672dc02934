import { HoldfastError } from '../../common/errors.ts'
import type { Host } from '../../hosts/host.ts'
import type { Defragmented, MemberStatus } from '../own-etcd.ts'
import { runningTools } from './etcd-tools.ts'

const answerTimeoutMs = 60_000
const defragmentTimeoutMs = 10 * 60_000

/** Also works without a quorum. This host asks all members at once, because each silent one takes five seconds. */
const statusScript = `${runningTools}
members=$(etcdctl member list --consistency=s) || exit 1
echo "$members" | sed 's/^/member, /'
ask() {
  export ETCDCTL_ENDPOINTS=$1
  etcdctl --command-timeout=5s endpoint status -w fields 2>/dev/null || return
  if etcdctl --command-timeout=5s endpoint health >/dev/null 2>&1; then echo serves; fi
}
# Each answer is written in one piece.
for url in $(echo "$members" | cut -d , -f 5); do ask "$url" | dd bs=4096 iflag=fullblock 2>/dev/null & done
wait`

/** A member with what is needed to talk to it. */
export interface KnownMember extends MemberStatus {
  url: string
}

export async function membersSeenFrom(host: Host): Promise<KnownMember[]> {
  const { stdout } = await host.run(['sh', '-c', statusScript], { timeoutMs: answerTimeoutMs })
  return parseMembers(stdout)
}

/** @param output lines of `member list`, each after `member, `, then the fields of each member that answers. */
export function parseMembers(output: string): KnownMember[] {
  const [list = '', ...answers] = output.split(/^(?="ClusterID" : )/m)
  const said = answers.map((text) => {
    const fields = new Map([...text.matchAll(/^"(\w+)" : (.*)$/gm)].map(([, name, value]) => [name, value]))
    const number = (name: string) => Number(fields.get(name) ?? 0)
    return {
      url: fields.get('Endpoint')?.replaceAll('"', ''),
      // IDs do not fit in a number.
      leads: fields.get('Leader') === fields.get('MemberID'),
      serves: /^serves$/m.test(text),
      sizeBytes: number('DBSize'),
      quotaBytes: number('DBSizeQuota'),
      revision: number('Revision'),
      errors: [...(fields.get('Errors') ?? '').matchAll(/alarm:\s*(\w+)/g)].map(([, alarm = '']) => alarm),
    }
  })
  return [...list.matchAll(/^member, (.*)$/gm)].map(([, line = '']): KnownMember => {
    const [id = '', , seat = '', , url = '', isLearner] = line.split(', ')
    const answer = said.find((one) => url !== '' && one.url === url)
    const common = { etcd: 'main', seat, id, url } as const
    if (!answer) return { ...common, state: 'silent', quotaBytes: 0, errors: [] }
    const { leads, serves, sizeBytes, quotaBytes, revision, errors } = answer
    const state = isLearner === 'true' ? 'learner' : !serves ? 'stuck' : leads ? 'leader' : 'follower'
    return { ...common, state, machine: seat, sizeBytes, quotaBytes, revision, errors }
  })
}

const leadScript = `${runningTools}
export ETCDCTL_ENDPOINTS=$1
etcdctl move-leader "$2"`

const moveLeader = (host: Host, from: KnownMember, { id }: KnownMember) =>
  host.run(['sh', '-c', leadScript, 'sh', from.url, id])

/** @throws HoldfastError `leader-not-moved`. */
export async function leadWith(host: Host, master: string): Promise<void> {
  const members = await membersSeenFrom(host)
  const [next, leader] = [
    members.find(({ seat }) => seat === master),
    members.find(({ state }) => state === 'leader'),
  ]
  if (!next) {
    throw new HoldfastError('leader-not-moved', `There is no master ${master}`, {
      remedy: `Choose one of: ${members.map(({ seat }) => seat).join(', ')}.`,
      exitCode: 2,
    })
  }
  if (next === leader) return
  if (!leader || next.state !== 'follower') {
    const reason = leader ? `it is ${next.state}` : 'there is no leader'
    throw new HoldfastError('leader-not-moved', `Master ${master} cannot lead etcd: ${reason}`, {
      remedy: 'Check `holdfast etcd status`.',
    })
  }
  await moveLeader(host, leader, next)
}

const defragmentScript = `${runningTools}
export ETCDCTL_ENDPOINTS=$1
etcdctl --command-timeout=10m defrag`

/**
 * A member serves nothing meanwhile, so the leader comes last and hands over first.
 * @throws HoldfastError `not-defragmented` if a member does not serve: then the next one could cost the quorum.
 */
export async function defragmentAll(host: Host, progress: (detail: string) => void): Promise<Defragmented[]> {
  const done: Defragmented[] = []
  for (;;) {
    const members = await membersSeenFrom(host)
    const faulty = members.filter(({ state }) => state === 'silent' || state === 'stuck')
    if (faulty.length > 0) {
      const names = faulty.map(({ seat, id }) => seat || id).join(', ')
      throw new HoldfastError(
        'not-defragmented',
        `Members of etcd were not defragmented: no answer from ${names}`,
        {
          remedy:
            'Wait until `holdfast validate cluster` reports no problem, then run the same command again.',
        },
      )
    }
    const rest = members.filter(({ seat }) => !done.some(({ machine }) => machine === seat))
    const next = rest.find(({ state }) => state !== 'leader') ?? rest[0]
    if (!next) return done
    progress(next.seat)
    const follower = members.find(({ state }) => state === 'follower')
    if (next.state === 'leader' && follower) await moveLeader(host, next, follower)
    await host.run(['sh', '-c', defragmentScript, 'sh', next.url], { timeoutMs: defragmentTimeoutMs })
    const after = (await membersSeenFrom(host)).find(({ id }) => id === next.id)
    done.push({
      etcd: 'main',
      machine: next.seat,
      beforeBytes: next.sizeBytes ?? 0,
      afterBytes: after?.sizeBytes ?? 0,
    })
  }
}
