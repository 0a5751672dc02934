import { HoldfastError } from '../../common/errors.ts'
import { download } from '../../hosts/download.ts'
import type { SshHost } from '../../hosts/ssh.ts'
import { mastersAmong } from '../../spec/master-groups.ts'
import type { HostSpec } from '../../spec/types.ts'
import type { OwnEtcd } from '../own-etcd.ts'
import type { Access } from './access.ts'
import { backUp, backupsFolder, backupsIn, removeBackups } from './backups.ts'
import { defragmentAll, leadWith, membersSeenFrom } from './etcd-members.ts'
import { completeMasters, rebuildEtcd, startMasters } from './rebuild-etcd.ts'
import { stopFormerMaster } from './rebuild-scripts.ts'
import { copiesOn, rivalsAmong, type Seat, seatOn } from './surviving-data.ts'
import type { Work } from './work.ts'

/** kubeadm's etcd: one member on each master, as a static pod. */
export function openOwnEtcd(work: Work & Access): OwnEtcd {
  const { hostOf, atMaster } = work
  const cluster = work.cluster.metadata.name
  const hosts = work.cluster.spec.hosts ?? []
  const masters = mastersAmong(hosts)

  async function answeringAmong(some: readonly HostSpec[]): Promise<SshHost[]> {
    const asked = some.map(async ({ name, address }) => {
      const host = hostOf(name, address)
      return host.run(['true']).then(
        () => [host],
        () => [],
      )
    })
    return (await Promise.all(asked)).flat()
  }
  let present: Promise<SshHost[]> | undefined
  /** Asked once, so that the masters that are rebuilt are those that were judged. */
  const answering = (): Promise<SshHost[]> => {
    present ??= answeringAmong(masters)
    return present
  }
  const seatsOf = async (present: readonly SshHost[]): Promise<Seat[]> =>
    (await Promise.all(present.map(seatOn))).flatMap((seat) => seat ?? [])

  const servingMaster = () =>
    atMaster(async (host) => {
      await membersSeenFrom(host)
      return host
    })

  return {
    status: () => atMaster(membersSeenFrom),
    identity: () =>
      atMaster(async (host) => {
        const read = (name: string) => host.readFile(`/etc/kubernetes/pki/${name}`)
        const [ca, cert, key] = await Promise.all([
          read('etcd/ca.crt'),
          read('apiserver-etcd-client.crt'),
          read('apiserver-etcd-client.key'),
        ])
        return { ca, cert, key }
      }),
    backUp: async (file) => backUp(cluster, await answering(), file),
    async backups() {
      const present = await answering()
      return (await Promise.all(present.map((host) => backupsIn(cluster, host, backupsFolder)))).flat()
    },
    async fetchBackup({ id, seat }, file) {
      const master = masters.find(({ name }) => name === seat)
      if (!master) throw new HoldfastError('backup-not-found', `${seat} is not a master of ${cluster}`)
      await download(hostOf(seat, master.address), `${backupsFolder}/${id}.db`, file)
    },
    async left(gone) {
      const present = await answering()
      const members = await atMaster(membersSeenFrom).catch(() => [])
      const seats = await seatsOf(present)
      const copies = (await Promise.all(seats.map(copiesOn))).flat()
      const voters = members.filter(({ state }) => state !== 'learner')
      const generation = Math.max(1, ...copies.map((copy) => copy.generation))
      const names = voters.length > 0 ? voters.map(({ seat }) => seat) : masters.map(({ name }) => name)
      const silent = names
        .filter((name) => !gone.includes(name) && !present.some((host) => host.name === name))
        .sort()
      return {
        etcd: 'main',
        uuid: seats[0]?.uuid ?? '',
        genesis: { generation, phase: 'formed' },
        voters: names.length,
        answering: voters.filter(({ state }) => state !== 'silent').length,
        quorum: members.some(({ state }) => state === 'leader' || state === 'follower'),
        copies,
        stopped: seats.filter(({ isStopped }) => isStopped).map(({ host }) => host.name),
        silent,
        rivals: rivalsAmong(names, silent),
      }
    },
    async rebuild(from, generation, report) {
      const seats = await seatsOf(await answering())
      // A former master that has just come back could help another one to continue the old cluster.
      const others = hosts.filter((host) => !masters.includes(host))
      await Promise.all(
        (await answeringAmong(others)).map((host) => host.run(['sh', '-c', stopFormerMaster])),
      )
      await rebuildEtcd(seats, from, generation, report)
      await completeMasters(
        work,
        seats.map(({ host }) => host.name),
        report,
      )
    },
    async finish(report) {
      const seats = await seatsOf(await answering())
      const copies = (await Promise.all(seats.map(copiesOn))).flat()
      const newest = Math.max(...copies.map(({ generation }) => generation))
      // A host that was away meanwhile still has old data. It joins again as a new master.
      const current = copies.filter(({ kind, generation }) => kind === 'member' && generation === newest)
      await startMasters(
        seats.filter(({ host }) => current.some(({ where }) => where === host.name)),
        report,
      )
      await completeMasters(
        work,
        seats.map(({ host }) => host.name),
        report,
      )
    },
    defragment: async (progress) => defragmentAll(await servingMaster(), progress),
    lead: async (master) => leadWith(await servingMaster(), master),
    async release() {
      const present = await answering()
      await Promise.all(present.map((host) => host.run(['sh', '-c', removeBackups])))
    },
  }
}
