import { join } from 'node:path'
import { initPid, killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { machineName } from '../../../src/clouds/local/machine/nspawn.ts'
import { freezeGroup } from '../../soak/replacing/support.ts'
import { editManifest, sh, withEtcdctl } from './administrator.ts'
import type { hostBed } from './host-bed.ts'
import { leads, votersOf } from './pool.ts'
import { restartHost, type TestHost } from './ssh-hosts.ts'
import { eventually } from './wait.ts'

/** The lines of the simulation's stories, such as `a is-cut-from b,c 2380`, as real faults on the hosts of `healingBed`. */

type Bed = ReturnType<typeof hostBed>
type Fault = (host: TestHost, words: string[], group: TestHost[]) => Promise<unknown>

const [manifest, movedManifest] = ['/etc/kubernetes/manifests/etcd.yaml', '/root/etcd.yaml']

/** As in etcd's guide to disaster recovery, with this host's own certificates. */
const restore = `
pki=/etc/kubernetes/pki/etcd; peer=https://$1:2380
rm -rf /root/trial
/root/etcdutl snapshot restore /root/snapshot.db --data-dir=/root/trial --name=trial --initial-cluster=trial=$peer --initial-advertise-peer-urls=$peer $2
systemd-run --collect --unit=trial /root/etcd --data-dir=/root/trial --name=trial --listen-peer-urls=$peer \\
  --listen-client-urls=https://$1:2379,https://127.0.0.1:2379 --advertise-client-urls=https://$1:2379 \\
  --client-cert-auth --trusted-ca-file=$pki/ca.crt --cert-file=$pki/server.crt --key-file=$pki/server.key \\
  --peer-trusted-ca-file=$pki/ca.crt --peer-cert-file=$pki/peer.crt --peer-key-file=$pki/peer.key`

const snapshot = `
pkill -STOP -x etcd || :
tar --create --directory=/ --file=/root/snapshot.tar etc/kubernetes srv/etcd var/lib/holdfast/member.json || :
pkill -CONT -x etcd || :`

const isReadOnly = 'findmnt --types=tmpfs /var/lib/etcd'

/** A container gets a read-only bind mount as a writable one, so a whole file system with a copy covers etcd's folder. */
const readOnly = `
! ${isReadOnly} || exit 0
pkill -STOP -x etcd || :
mkdir -p /root/copy; mount -t tmpfs tmpfs /root/copy; cp --archive --sparse=always /var/lib/etcd/. /root/copy
mount -o remount,ro /root/copy; mount --bind /root/copy /var/lib/etcd; umount /root/copy
pkill -KILL -x etcd || :`

export function hostFaults(bed: Bed) {
  const frozen = new Set<TestHost>()
  const named = (letters: string): TestHost[] => letters.split(',').map(bed.host)
  const script =
    (text: string): Fault =>
    (host) =>
      sh(host, text)
  /** A working master other than this host. */
  const otherMaster = (host: TestHost): Promise<TestHost> =>
    Promise.any(
      bed.hosts
        .filter((other) => other !== host && !frozen.has(other))
        .map((other) => withEtcdctl(other, 'etcdctl get health').then(() => other)),
    )

  function block(
    host: TestHost,
    hooks: string[],
    others: TestHost[],
    ports: string,
    verdict = 'drop',
  ): Promise<unknown> {
    const addresses = `{ ${others.map(({ address }) => address)} }`
    const rules = hooks.flatMap((hook) => [
      `add chain ip faults ${hook} { type filter hook ${hook} priority 0; }`,
      `add rule ip faults ${hook} ip ${hook === 'input' ? 'saddr' : 'daddr'} ${addresses} ${ports && `tcp dport { ${ports} }`} ${verdict}`,
    ])
    return host.host.run(['nft', '-f', '-'], { input: ['add table ip faults', ...rules, ''].join('\n') })
  }

  async function setFrozen(host: TestHost, isFrozen: boolean): Promise<void> {
    freezeGroup(await initPid(host.machine), machineName(bed.home, host.machine.id), isFrozen)
    frozen[isFrozen ? 'add' : 'delete'](host)
  }

  const others = (group: TestHost[]): TestHost[] => bed.hosts.filter((one) => !group.includes(one))

  const faults: Record<string, Fault> = {
    async dies(host) {
      if (frozen.has(host)) await setFrozen(host, false)
      await killMachine(bed.home, host.machine)
    },
    freezes: (host) => setFrozen(host, true),
    async returns(host) {
      if (frozen.has(host)) await setFrozen(host, false)
      else if (!(await initPid(host.machine))) await restartHost(bed.home, host)
    },
    'is-cut-off': (host, _, group) => block(host, ['input', 'output'], others(group), ''),
    'is-cut-from': (host, [letters, port = '']) => block(host, ['input', 'output'], named(letters), port),
    'cannot-reach': (host, [letters, port = '2379, 2380']) => block(host, ['output'], named(letters), port),
    refuses: (host, [port = '2379, 2380']) => block(host, ['input'], others([host]), port, 'reject'),
    'is-connected': script('nft add table ip faults; nft delete table ip faults'),
    'etcd-hangs': script('pkill -STOP -x etcd || :'),
    'etcd-works': script('pkill -CONT -x etcd || :'),
    'loses-data': script('rm -rf /var/lib/etcd/member; pkill -KILL -x etcd || :'),
    'turns-read-only': script(readOnly),
    'turns-writable': script(`! ${isReadOnly} || umount --lazy /var/lib/etcd`),
    'agent-dies': script('systemctl stop holdfast-agent'),
    'agent-starts': script('systemctl start --no-block holdfast-agent'),
    locks: script('systemd-run --collect --unit=lock flock /run/holdfast-change sleep 3600 || :'),
    unlocks: script('systemctl stop lock || :'),
    'is-snapshotted': script(snapshot),
    async 'is-reverted'(host) {
      await sh(host, 'test -e /root/snapshot.tar; touch /root/revert; sync')
      await restartHost(bed.home, host)
    },
    async leads(host) {
      const id = (await votersOf(host))[host.name]
      await Promise.any(
        others([host]).map(async (one) =>
          (await leads(one)) ? withEtcdctl(one, `etcdctl move-leader ${id}`) : Promise.reject(),
        ),
      )
    },
    'moves-manifest': script(`mv ${manifest} ${movedManifest}`),
    'returns-manifest': script(`[ ! -e ${movedManifest} ] || mv ${movedManifest} ${manifest}`),
    async 'is-removed'(host) {
      const master = await otherMaster(host)
      await withEtcdctl(master, `etcdctl member remove ${(await votersOf(master))[host.name]}`)
    },
    /** As in etcd's guide to runtime reconfiguration. */
    async 'is-added'(host) {
      const add = `etcdctl member add ${host.name} --peer-urls=https://${host.address}:2380`
      const said = await eventually(
        'etcd accepts the member',
        120_000,
        async () => withEtcdctl(await otherMaster(host), add),
        2_000,
      )
      const members = /ETCD_INITIAL_CLUSTER="(.*)"/.exec(said)[1]
      await sh(host, 'rm -rf /var/lib/etcd/member')
      await editManifest(host, 'etcd', ({ containers: [etcd] }) => {
        etcd.command = [
          ...etcd.command.filter((word) => !word.startsWith('--initial-cluster=')),
          `--initial-cluster=${members}`,
        ]
      })
    },
    /** Only on a spare. */
    async restores(host, words) {
      const master = await otherMaster(host)
      await withEtcdctl(
        master,
        'etcdctl snapshot save /root/snapshot.db; cp /proc/$pid/root/usr/local/bin/etcd /proc/$pid/root/usr/local/bin/etcdutl /root',
      )
      for (const name of ['etcd', 'etcdutl', 'snapshot.db'])
        await host.host.upload(
          join(`/proc/${await initPid(master.machine)}/root/root`, name),
          `/root/${name}`,
          { mode: 0o700 },
        )
      await sh(
        host,
        restore,
        host.address,
        words.includes('bumped') ? '--bump-revision=1000000000 --mark-compacted' : '',
      )
    },
    'ends-restore': script('systemctl stop trial || :'),
  }

  async function apply(line: string): Promise<void> {
    const [letters, verb, ...words] = line.split(' ')
    await Promise.all(named(letters).map((host) => faults[verb](host, words, named(letters))))
  }

  return {
    has: (verb: string): boolean => verb in faults,
    apply,
    applyTo: (host: TestHost, words: string) => apply(`${letterOf(host)} ${words}`),
  }
}

export const letterOf = ({ name }: TestHost): string => name.slice(-1)
