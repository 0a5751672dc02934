import { type Backup, byAge, parseBackup } from '../../backups/backup.ts'
import { HoldfastError, messageOf } from '../../common/errors.ts'
import { parseJson } from '../../common/format.ts'
import { download } from '../../hosts/download.ts'
import type { Host } from '../../hosts/host.ts'
import { backupScript } from './backup-script.ts'
import { membersSeenFrom } from './etcd-members.ts'
import { backupTimer } from './host-facts.ts'

const backupTimeoutMs = 10 * 60_000
export const backupsFolder = '/var/lib/holdfast/etcd-backups'

/** Everything that a master has besides etcd's data: keys, certificates, manifests and the key for Secrets. */
const keysScript = `
k=etc/kubernetes; cd /
encryption=$(sed -n 's,.*--encryption-provider-config=/,,p' $k/manifests/kube-apiserver.yaml)
tar -czf - --exclude=$k/tmp $k $encryption | base64 -w0`

/** Backs up a follower if there is one, because it has less to do than the leader. Leaves nothing on its host. */
export async function backUp(
  cluster: string,
  masters: readonly Host[],
  file: string,
): Promise<{ backup: Backup; keys: Buffer }> {
  const [first] = masters
  if (!first) throw notTaken('no master answers')
  const members = await membersSeenFrom(first).catch(() => [])
  const follower = members.find(({ state }) => state === 'follower')
  const host = masters.find(({ name }) => name === follower?.seat) ?? first
  const folder = (await host.run(['mktemp', '-d', '/var/tmp/holdfast-backup.XXXXXX'])).stdout.trim()
  try {
    await host.run(['sh', '-c', backupScript, 'sh', folder, 'manual'], { timeoutMs: backupTimeoutMs })
    const [backup] = await backupsIn(cluster, host, folder)
    if (!backup) throw notTaken(`${host.name} has written no record`)
    await download(host, `${folder}/${backup.id}.db`, file)
    const { stdout } = await host.run(['sh', '-c', keysScript])
    return { backup, keys: Buffer.from(stdout, 'base64') }
  } catch (error) {
    throw error instanceof HoldfastError && error.code !== 'host-command-failed'
      ? error
      : notTaken(messageOf(error))
  } finally {
    await host.run(['rm', '-rf', folder]).catch(() => {})
  }
}

const notTaken = (why: string) => new HoldfastError('backup-not-taken', `etcd cannot be backed up: ${why}`)

/** Newest first. */
export async function backupsIn(cluster: string, host: Host, folder: string): Promise<Backup[]> {
  const script =
    'cd "$1" 2>/dev/null || exit 0; for f in *.json; do [ ! -f "$f" ] || tr -d "\\n" <"$f"; echo; done'
  const { stdout } = await host.run(['sh', '-c', script, 'sh', folder])
  const where = `A backup in ${folder} on ${host.name}`
  const records = stdout.split('\n').flatMap((line) => parseBackup(cluster, parseJson(line), where) ?? [])
  return records.sort(byAge)
}

const service = `[Unit]
Description=Backup of etcd, by Holdfast

[Service]
Type=oneshot
Nice=10
ExecStart=/bin/sh /var/lib/holdfast/back-up-etcd.sh ${backupsFolder} timer
`
const timer = `[Unit]
Description=Backup of etcd every 15 minutes, by Holdfast

[Timer]
OnActiveSec=1min
OnBootSec=5min
OnUnitActiveSec=15min

[Install]
WantedBy=timers.target
`

/** The masters' own disks keep a few backups, even if no operator's computer is there. */
export async function installBackups(host: Host): Promise<void> {
  await host.writeFile('/var/lib/holdfast/back-up-etcd.sh', backupScript, { mode: 0o700 })
  await host.writeFile('/etc/systemd/system/holdfast-backup.service', service, { mode: 0o644 })
  await host.writeFile(backupTimer, timer, { mode: 0o644 })
  await host.run(['sh', '-c', 'systemctl daemon-reload && systemctl enable --now holdfast-backup.timer'])
}

/** For a shell. Backups stay. */
export const removeBackups = `
systemctl disable --now holdfast-backup.timer 2>/dev/null || true
rm -f ${backupTimer} /etc/systemd/system/holdfast-backup.service /var/lib/holdfast/back-up-etcd.sh
systemctl daemon-reload`
