import { mountPoint } from '../../agent/seats/etcd/volumes.ts'
import { draftFolder, refuseFullVolume, type VolumeSpace } from '../../agent/seats/tasks/recovery.ts'
import { messageOf } from '../../base/errors.ts'
import type { Host } from '../../base/exec/host.ts'
import type { OperatorContext } from '../../clouds/cloud.ts'
import type { EtcdName } from '../../spec/types.ts'
import { preparingMaster, type Seats } from './prepare.ts'

/**
 * Checks the free space on the master that would restore a backup. Changes nothing. Passes if the space cannot be
 * measured yet: the `prepare` task mounts the volume and applies the same rule.
 * @throws HoldfastError `member-not-rebuilt`
 */
export async function checkSpace(
  { report }: OperatorContext,
  left: Seats,
  etcd: EtcdName,
  sizeBytes: number,
): Promise<void> {
  const master = preparingMaster(left)
  if (!master) return
  const space = await left.cloud
    .host(master.id)
    .then((host) => spaceOn(host, etcd))
    .catch((error: unknown) => {
      report({ type: 'warning', message: `Cannot check free space on ${master.id}: ${messageOf(error)}` })
      return undefined
    })
  if (space) refuseFullVolume(etcd, master.id, space, sizeBytes)
}

/** A script, not a task, because running machines keep their old agent. Arguments: mount point, draft directory. */
const measure = `mountpoint -q "$1" || exit 0
stat --file-system --format='%a %S' "$1" || exit 1
echo "$(du --summarize --block-size=1 "$2" 2>/dev/null | cut -f1)"
ls -d "$1"/set-aside-* 2>/dev/null || true`

/** Undefined if the volume is not mounted. */
async function spaceOn(host: Host, etcd: EtcdName): Promise<VolumeSpace | undefined> {
  const { stdout } = await host.run(['sh', '-c', measure, 'sh', mountPoint(etcd), draftFolder(etcd)])
  if (stdout.trim() === '') return undefined
  const [space = '', draftBytes = '', ...older] = stdout.trim().split('\n')
  const [blocks, blockBytes] = space.split(' ')
  // `prepare` first removes the draft that an interrupted attempt left.
  const freeBytes = Number(blocks) * Number(blockBytes) + Number(draftBytes)
  if (Number.isNaN(freeBytes)) throw new Error(`unexpected output ${JSON.stringify(stdout)}`)
  return { freeBytes, older }
}
