import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { groupsOf, type Place, processesOf } from '../../../scripts/leftovers.ts'
import { base, home, homeFolder } from './place.ts'

/** Everything that a cluster could leave behind on this host, one line each. */
export interface HostState {
  mounts: string[]
  loops: string[]
  links: string[]
  routes: string[]
  rules: string[]
  groups: string[]
  processes: string[]
  home: string[]
}

export function hostState(): HostState {
  const place: Place = { base, prefix: home().prefix }
  const compared = (lines: readonly string[]): string[] =>
    comparedLines(lines, place, Boolean(process.env['CI']))
  return {
    mounts: compared(
      readFileSync('/proc/self/mounts', 'utf8')
        .split('\n')
        .map((line) => line.split(' ').slice(0, 3).join(' ')),
    ),
    loops: compared(run('losetup', '--noheadings', '--list', '--output', 'BACK-FILE')),
    links: compared(run('ip', '-o', 'link').map((line) => line.split(':')[1]?.trim().split('@')[0] ?? '')),
    routes: compared(['-4', '-6'].flatMap((family) => run('ip', family, 'route', 'show', 'table', 'all'))),
    // Counters change with every packet that anybody sends.
    rules: compared([...nftRules(), ...run('iptables', '-S')]),
    groups: groupsOf(place),
    processes: processesOf(place).map(({ words }) => words),
    home: existsSync(homeFolder) ? readdirSync(homeFolder, { recursive: true, encoding: 'utf8' }).sort() : [],
  }
}

function nftRules(): string[] {
  let table = ''
  return run('nft', '--stateless', 'list', 'ruleset').map((line) => {
    if (line.startsWith('table')) table = line
    return `${table} ${line}`
  })
}

/**
 * The lines that name the tests' prefix or folder. Containers, snaps and VPNs change the others at any time.
 * @param isDedicated nothing else runs on this host, so lines that name no other home or test count too
 */
export function comparedLines(lines: readonly string[], place: Place, isDedicated: boolean): string[] {
  const isOwn = (line: string): boolean => line.includes(place.prefix) || line.includes(`${place.base}/`)
  const isForeign = (line: string): boolean => /hf-[0-9a-f]{6}/.test(line) || line.includes(`${tmpdir()}/`)
  return (
    lines
      .filter((line) => isOwn(line) || (isDedicated && line.trim() !== '' && !isForeign(line)))
      // `ip` prints how long a route from a router advertisement remains.
      .map((line) => line.replace(/ expires -?\d+sec/, ''))
      .sort()
  )
}

function run(command: string, ...words: string[]): string[] {
  try {
    return execFileSync(command, words, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }).split('\n')
  } catch {
    return []
  }
}
