import { type Answers, linesOf, type Probes, textOf } from '../../base/exec/probes.ts'
import {
  memberMemoryFormat,
  mountPointOf,
  mountPointsIn,
} from '../../control-plane/kubeadm/host/data-disk.ts'
import { memberFile } from '../../control-plane/kubeadm/host/paths.ts'
import type { Disk, Etcd, ExaminedHost } from '../../core/diagnosis/facts.ts'
import { shellWord } from '../../core/diagnosis/finding.ts'
import { isFull } from '../../core/diagnosis/host.ts'
import { propertiesIn } from './units.ts'

/** The facts about disks, mounts and swap. */

export const diskProbes: Probes = {
  // Other mount options may hold a password.
  fstab: `awk '$1 !~ /^#/ && NF > 2 { print NR, ($3 == "swap" ? $1 : "-"), $2, $3, ($4 ~ /noauto/ && $4 !~ /automount/) }' /etc/fstab`,
  fstabChanged: 'stat -c %Y /etc/fstab',
  mountUnits: "grep -hs '^Where=' /etc/systemd/system/*.mount /usr/lib/systemd/system/*.mount",
  mounts: "grep -v -e /kubelet/ -e ' /run/' /proc/mounts | cut -d ' ' -f 2",
  member: `cat ${memberFile}`,
  swaps: 'tail -n +2 /proc/swaps',
  swapUnits: "systemctl show --property=Id,LoadState,FragmentPath,SourcePath swap.target '*.swap'",
  maskedSwaps: "find /etc/systemd/system -maxdepth 1 -name '*.swap' -lname /dev/null",
  swapoffAtBoot:
    "grep -hs '^[^#]*swapoff' /var/spool/cron/root /var/spool/cron/crontabs/root /etc/crontab /etc/cron.d/* /etc/rc.local | wc -l",
  swapoffUnits:
    "grep -hsE '^ExecStart(Pre|Post)?=.*swapoff +(-v?a|--all)' /etc/systemd/system/*.wants/*.service /etc/systemd/system/*.requires/*.service | wc -l",
  bootFinished: 'systemctl show --value --property=FinishTimestampMonotonic',
}

const writtenPaths = ['/var/lib/kubelet', '/var/lib/containerd', '/var/log', '/run']

export function diskFollowUps(dataFolder: string | undefined): Probes {
  const paths = [...(dataFolder ? [dataFolder] : []), ...writtenPaths]
  const folder = dataFolder && shellWord(dataFolder)
  const mountOf = (path: string, fields: string): string =>
    `findmnt --noheadings --raw --output=${fields} --target ${path} | tail -n 1`
  return {
    ...Object.fromEntries(
      paths.map((path) => [
        `disk ${path}`,
        `stat -f -c '%f %S %c %d' ${shellWord(path)} && ${mountOf(shellWord(path), 'TARGET,OPTIONS')}`,
      ]),
    ),
    dataFolder: folder && `realpath -m ${folder}`,
    dataFiles: folder && `cd ${folder}/member && find snap/db wal/*.wal -size +0`,
    dataCreated: folder && `stat -c %W ${folder}/member`,
    dataMount: folder && mountOf(folder, 'TARGET,FSTYPE,SOURCE,UUID'),
    dataMountUnit:
      folder &&
      `systemctl show --property=ActiveEnterTimestampMonotonic,FragmentPath,SourcePath "$(${mountOf(folder, 'TARGET')})"`,
  }
}

const unescaped = (text: string): string =>
  text.replaceAll(/\\x([\da-f]{2})/g, (_, code: string) => String.fromCharCode(Number.parseInt(code, 16)))

/** Root may use the reserved blocks, and etcd and kubelet run as root. */
export function disksIn(second: Answers): Disk[] {
  const found = [...second].flatMap(([name, { ok, text }]) => {
    const [, blocks, size, inodes, free, target = '', options = ''] =
      /^(\d+) (\d+) (\d+) (\d+)\n(\S+) (\S+)/.exec(text) ?? []
    if (!name.startsWith('disk ') || !ok || !blocks) return []
    const space = {
      freeBytes: Number(blocks) * Number(size),
      freeInodes: inodes === '0' ? undefined : Number(free),
    }
    return {
      mountPoint: unescaped(target),
      paths: [name.slice(5)],
      ...space,
      isReadOnly: options.split(',').includes('ro'),
      largest: [],
    }
  })
  return [...Map.groupBy(found, ({ mountPoint }) => mountPoint).values()].flatMap((same) =>
    same.slice(0, 1).map((disk) => ({ ...disk, paths: same.flatMap(({ paths }) => paths) })),
  )
}

/** /var/log comes first, because a search of the whole disk may run out of time. */
export const largestFileProbes = (disks: readonly Disk[]): Probes =>
  Object.fromEntries(
    disks
      .filter(isFull)
      .map(({ mountPoint, paths }) => [
        `largest ${mountPoint}`,
        `timeout 3 find ${paths.includes('/var/log') ? '/var/log ' : ''}${shellWord(mountPoint)} -xdev -type f -size +10M -printf '%k %p\\n' 2>/dev/null | sort -u | sort -rn | head -n 3`,
      ]),
  )

/** Prints the files that have a key of every kubeadm cluster. */
export const contentProbes = (dataFolder: string | undefined): Probes => ({
  dataContent:
    dataFolder &&
    `cd ${shellWord(dataFolder)}/member && grep -lF /configmaps/kube-system/kubeadm-config snap/db wal/*.wal`,
})

export const withLargestFiles = (disk: Disk, third: Answers): Disk => ({
  ...disk,
  largest: linesOf(third, `largest ${disk.mountPoint}`).flatMap((line) => {
    const [, size, path] = /^(\d+) (\/.*)/.exec(line) ?? []
    return path ? { path, sizeBytes: Number(size) * 1024 } : []
  }),
})

function fstabIn(first: Answers) {
  return linesOf(first, 'fstab').flatMap((entry) => {
    const [, line, source = '', target, type, isManual] = /^(\d+) (\S+) (\S+) (\S+) ([01])$/.exec(entry) ?? []
    return line
      ? {
          line: Number(line),
          source,
          mountPoint: mountPointsIn(`- ${target}`)[0],
          type,
          isAtBoot: isManual === '0',
        }
      : []
  })
}

export function swapIn(first: Answers): ExaminedHost['swap'] {
  const units = propertiesIn(textOf(first, 'swapUnits'))
  const isTargetMasked = units.some((one) => one['Id'] === 'swap.target' && one['LoadState'] === 'masked')
  const isMasked =
    isTargetMasked ||
    linesOf(first, 'maskedSwaps').length > 0 ||
    ['swapoffAtBoot', 'swapoffUnits'].some((probe) => Number(textOf(first, probe)) > 0)
  return {
    active: first.get('swaps')?.ok ? linesOf(first, 'swaps').map((line) => line.replace(/\s.*/, '')) : [],
    inFstab: fstabIn(first).flatMap(({ line, source, type, isAtBoot }) =>
      type === 'swap' && isAtBoot && !isMasked ? { line, source } : [],
    ),
    units: units.flatMap(({ Id: id = '', FragmentPath: file, SourcePath: source }) =>
      id.endsWith('.swap') && file && source !== '/etc/fstab' && !isMasked ? id : [],
    ),
  }
}

type DataDisk = Pick<
  Etcd,
  'hasDatabase' | 'hasLog' | 'isNew' | 'unmounted' | 'isMountDeclared' | 'manualMount'
>

/** After five changes of the mount table, systemd ignores it for up to a second. */
const mountNoticeUs = 2_000_000

/** What an agent recorded while etcd worked is better evidence than /etc/fstab. */
export function dataDiskIn(first: Answers, second: Answers, bootedSeconds: number): DataDisk {
  const fstab = fstabIn(first)
  const ofUnits = linesOf(first, 'mountUnits').flatMap((line) => mountPointsIn(line.replace('Where=', '- ')))
  const declared = [...fstab.flatMap(({ mountPoint }) => mountPoint ?? []), ...ofUnits]
  const atBoot = [...fstab.flatMap(({ mountPoint, isAtBoot }) => (isAtBoot && mountPoint) || []), ...ofUnits]
  const recorded = memberMemoryFormat.tryParse(textOf(first, 'member'), memberFile)?.mountPoint
  const expected = recorded ?? mountPointOf(textOf(second, 'dataFolder'), atBoot)
  const mounted = mountPointsIn(
    linesOf(first, 'mounts')
      .map((path) => `- ${path}`)
      .join('\n'),
  )
  const [mountPoint = '/', type = '', source = '', uuid] = textOf(second, 'dataMount')
    .split(' ')
    .map(unescaped)
  const [unit = {}] = propertiesIn(textOf(second, 'dataMountUnit'))
  const isGenerated = !!unit['FragmentPath'] && unit['SourcePath'] !== '/etc/fstab'
  // A script, a container manager or ZFS may have mounted it during the boot, and would do so again.
  const [mountedUs, finishedUs] = [
    Number(unit['ActiveEnterTimestampMonotonic']),
    Number(textOf(first, 'bootFinished')),
  ]
  const isNews =
    (finishedUs > 0 && mountedUs > finishedUs + mountNoticeUs) ||
    Number(textOf(first, 'fstabChanged')) > bootedSeconds
  const files = linesOf(second, 'dataFiles')
  return {
    hasDatabase: files.includes('snap/db'),
    hasLog: files.some((file) => /^wal\/.*\.wal$/.test(file)),
    isNew: Number(textOf(second, 'dataCreated')) > bootedSeconds,
    unmounted: expected === '/' || mounted.length === 0 || mounted.includes(expected) ? undefined : expected,
    isMountDeclared: declared.includes(expected),
    manualMount:
      /^\/./.test(mountPoint) && type !== 'zfs' && !atBoot.includes(mountPoint) && isNews && !isGenerated
        ? {
            mountPoint,
            type,
            source: uuid ? `UUID=${uuid}` : source,
            isBind: source.includes('[') || !source.startsWith('/'),
          }
        : undefined,
  }
}
