import { readdirSync } from 'node:fs'
import { join } from 'node:path'

/** An area of the soak takes about half an hour at most. Its files run in the order of their paths. */
interface Area {
  /** Folders of test/soak besides the one of its name. Any other folder there is an area of its own. */
  folders?: string[]
  /** Files of test/e2e, without `.test.ts`, that `npm test` leaves out. */
  only?: string[]
  /** `npm test` runs these too, without their cases that depend on `isSoak`. */
  also?: string[]
}

const listed: Record<string, Area> = {
  aws: { only: ['aws-cluster'] },
  'aws-account': { folders: ['aws-docs', 'aws-self-test'] },
  'aws-master': { folders: ['aws-lost-zone'], only: ['aws-master'] },
  changes: {
    only: ['05-certificates', '09-workers', '10-changes', '12-five-masters', '13-upgrade'],
    also: ['01-upgrade'],
  },
  commands: {
    folders: ['watching'],
    only: ['03-figures', '04-page', '07-components', '09-network-policies'],
    also: ['02-verbs', '04-addons', '04-support-bundle', '05-etcd-maintenance', 'haproxy'],
  },
  computers: { folders: ['assets'], only: ['assets-bundle', 'interrupt'] },
  drills: { also: ['04-drills'] },
  fleet: { folders: ['fleet-changes', 'fleet-data'] },
  'fleet-clouds': { folders: ['fleet-aws', 'fleet-hosts'] },
  healing: {
    only: [
      '05-processes-killed',
      '06-reboots',
      '07-events-down',
      '08-wrong-volumes',
      '10-host-reboot',
      '11-up-killed',
    ],
    also: ['04-kill-masters'],
  },
  'hosts-changes': { folders: ['hosts-clients'], also: ['hosts'] },
  'hosts-create': { folders: ['hosts-installed'], only: ['hosts-create'] },
  'hosts-faults': { only: ['hosts-faults'] },
  'hosts-healing': { folders: ['power'] },
  'hosts-maintenance': { folders: ['hosts-packages', 'hosts-reboot'] },
  'lived-in': { folders: ['joining'] },
  package: { only: ['cdk-package'], also: ['package'] },
  recovery: { only: ['14-recovery-killed', 'etcd-damaged-data', 'etcd-forgotten-member', 'etcd-quota'] },
  repair: { folders: ['replacing'] },
}

const paths = (names: string[] = []): string[] => names.map((name) => `test/e2e/${name}.test.ts`)

const adopted = Object.values(listed).flatMap(({ folders = [] }) => folders)
const ownFolders = readdirSync(join(import.meta.dirname, 'soak')).filter((name) => !adopted.includes(name))

/** The files of each area. */
export const areas: Record<string, string[]> = Object.fromEntries(
  [...new Set([...Object.keys(listed), ...ownFolders])].sort().map((name) => {
    const { folders = [], only, also } = listed[name] ?? {}
    const inFolders = [name, ...folders].map((folder) => `test/soak/${folder}/**/*.test.ts`)
    return [name, [...paths(only), ...paths(also), ...inFolders]]
  }),
)

export const soakOnly: string[] = Object.values(listed).flatMap(({ only }) => paths(only))
