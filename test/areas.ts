import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'

/** Files of test/e2e in one area of the soak, without `.test.ts`. An area takes at most 30 minutes. */
interface Area {
  /** `npm test` leaves these out. */
  only?: string[]
  /** `npm test` runs these too, without their cases that depend on `isSoak`. */
  also?: string[]
}

const listed: Record<string, Area> = {
  assets: { only: ['assets-bundle', 'interrupt'] },
  aws: { only: ['aws-cluster'] },
  'aws-master': { only: ['aws-master'] },
  changes: { only: ['05-certificates', '09-workers', '12-five-masters'], also: ['10-changes'] },
  commands: {
    only: ['03-figures', '07-components', '09-network-policies'],
    also: ['02-verbs', '04-addons', '05-etcd-maintenance', 'haproxy'],
  },
  drills: { also: ['04-drills'] },
  etcd: { only: ['etcd-damaged-data', 'etcd-forgotten-member', 'etcd-quota'] },
  healing: {
    only: ['05-processes-killed', '06-reboots', '07-events-down', '08-wrong-volumes'],
    also: ['04-kill-masters'],
  },
  'hosts-changes': { also: ['hosts'] },
  'hosts-create': { only: ['hosts-create'] },
  'hosts-faults': { only: ['hosts-faults'] },
  package: { only: ['cdk-package'], also: ['package'] },
  recovery: { only: ['14-recovery-killed'], also: ['13-recover'] },
  up: { only: ['10-host-reboot', '11-up-killed'] },
  upgrade: { only: ['13-upgrade'] },
  watching: { only: ['04-page'], also: ['04-support-bundle'] },
}

const paths = (names: string[] = []): string[] => names.map((name) => `test/e2e/${name}.test.ts`)

const soakFolder = join(import.meta.dirname, 'soak')
const folders = existsSync(soakFolder) ? readdirSync(soakFolder) : []

/** The files of each area: those listed above, and those in test/soak/AREA. */
export const areas: Record<string, string[]> = Object.fromEntries(
  [...new Set([...Object.keys(listed), ...folders])]
    .sort()
    .map((name) => [
      name,
      [...paths(listed[name]?.only), ...paths(listed[name]?.also), `test/soak/${name}/**/*.test.ts`],
    ]),
)

export const soakOnly: string[] = Object.values(listed).flatMap(({ only }) => paths(only))
