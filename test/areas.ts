import { readdirSync } from 'node:fs'
import { join, matchesGlob } from 'node:path'

/** A part of the soak. `inOrder` sorts its files. */
interface Area {
  /** Folders of test/soak besides the one of its name. Any other folder there is an area of its own. */
  folders?: string[]
  /** The expected duration, if it is more than half an hour. */
  minutes?: number
}

const listed: Record<string, Area> = {
  'aws-account': { folders: ['aws-docs', 'aws-self-test'] },
  'aws-master': { folders: ['aws-lost-zone', 'aws-worker-zones'] },
  calico: { minutes: 45 },
  commands: { folders: ['watching'] },
  computers: { folders: ['assets'] },
  conformance: { minutes: 90 },
  fleet: { folders: ['fleet-changes', 'fleet-data'] },
  'fleet-clouds': { folders: ['fleet-aws', 'fleet-hosts'] },
  'hosts-create': { folders: ['hosts-installed'] },
  'hosts-diagnose': { minutes: 120 },
  'hosts-healing': { minutes: 170 },
  'hosts-simulation': { minutes: 60 },
  'hosts-maintenance': { folders: ['hosts-packages', 'hosts-reboot'] },
  'lived-in': { folders: ['joining'] },
  repair: { folders: ['replacing'] },
}

const adopted = Object.values(listed).flatMap(({ folders = [] }) => folders)
const ownFolders = readdirSync(join(import.meta.dirname, 'soak'), { withFileTypes: true })
  .filter((entry) => entry.isDirectory() && !adopted.includes(entry.name))
  .map(({ name }) => name)

/** The files of each area. */
export const areas: Record<string, string[]> = Object.fromEntries(
  [...new Set([...Object.keys(listed), ...ownFolders])].sort().map((name) => {
    const folders = [name, ...(listed[name]?.folders ?? [])]
    return [name, folders.map((folder) => `test/soak/${folder}/**/*.test.ts`)]
  }),
)

/** They judge speed or need all CPUs, so no other file runs next to them. */
const soloFiles: string[] = [
  'test/soak/{calico,changes,commands,conformance,fleet,fleet-hosts,hosts-faults,hosts-simulation,hosts-vm,rook,vm}/*.test.ts',
  'test/soak/backups/0-during-upgrade.test.ts',
  'test/soak/healing/0[45]-*.test.ts',
  'test/soak/hosts-diagnose/{generated,reported}.test.ts',
]

/** How many files may run at once while this one does. Next to two other files, apiservers starve. */
export const mostLanesOf = (path: string): number =>
  soloFiles.some((pattern) => matchesGlob(path, pattern)) ? 1 : 2

export const minutesOf = (area: string): number => listed[area]?.minutes ?? 30

const keyOf = (path: string): string => /\/(\d\d-[^/]*)$/.exec(path)?.[1] ?? `path ${path}`

/** Files named `NN-…` share one cluster, and run first, by number, whatever their folder. The others follow by path. */
export const inOrder = (one: string, other: string): number => keyOf(one).localeCompare(keyOf(other))
