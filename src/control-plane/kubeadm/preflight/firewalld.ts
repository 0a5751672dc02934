import type { Host } from '../../../base/exec/host.ts'
import { isInRange } from '../../../spec/cidr.ts'
import { parsePrinted, printing } from '../host/read-files.ts'

export interface Zone {
  name: string
  /** As `firewall-cmd --list-all` prints them. */
  settings: string
}

const script = `${printing}
systemctl is-active --quiet firewalld || exit 0
text zones "$(firewall-cmd --list-all-zones)"
text default "$(firewall-cmd --get-default-zone)"
text addresses "$(ip -o -4 address)"`

/** Finds the zone that filters packets between two addresses; undefined if firewalld is not running. */
export type FindZone = (source: string, target: string) => Zone | undefined

/** firewalld chooses a zone by source, then by interface, then takes the default. */
export async function readZones(host: Host): Promise<FindZone> {
  const printed = parsePrinted((await host.run(['sh', '-c', script])).stdout)
  const zones = (printed.get('zones')?.split(/^(?=\S)/m) ?? []).map(
    (settings): Zone => ({ name: settings.split(/\s/)[0] ?? '', settings }),
  )
  const having = (field: string, fits: (value: string) => boolean): Zone | undefined =>
    zones.find(({ settings }) =>
      new RegExp(`^ +${field}: (.+)`, 'm').exec(settings)?.[1]?.split(' ').some(fits),
    )
  return (source, target) => {
    const line = printed
      .get('addresses')
      ?.split('\n')
      .find((one) => one.includes(` ${target}/`))
    return (
      having('sources', (range) => range === source || isInRange(source, range)) ??
      having('interfaces', (device) => device === line?.split(' ')[1]) ??
      zones.find(({ name }) => name === printed.get('default'))
    )
  }
}

/** Changes both the running and the permanent rules, because a reload can interrupt a node's traffic. */
export function firewalldRemedy(host: string, zone: string, options: readonly string[]): string {
  const command = `firewall-cmd --zone=${zone} ${[...new Set(options)].join(' ')}`
  return `On ${host}, run \`${command} && ${command} --permanent\`.`
}

/** A rich rule that accepts everything from some source counts, whichever source it is. */
export const admitsVrrp = ({ settings }: Zone): boolean =>
  /target: ACCEPT|vrrp|protocol.*[ "]112\b|source \S+ accept/.test(settings)
