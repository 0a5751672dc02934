import type { NodeFacts } from './facts.ts'
import type { Dependency, Finding } from './finding.ts'

export type Survives = 'yes' | 'no' | 'unknown'

interface Simulation {
  findings: Finding[]
  ofNode(name: string): Survives
  ofZone(name: string): Survives
}

/** Removes one node or zone at a time and checks whether every dependency still holds. Pure. */
export function simulate(
  dependencies: readonly Dependency[],
  nodes: readonly NodeFacts[],
  zones: readonly string[],
): Simulation {
  const names = nodes.map(({ name }) => name)
  const zoneOf = new Map(nodes.map(({ name, zone }) => [name, zone]))
  const findings = dependencies.flatMap((dependency): Finding[] => {
    const { check, title, evidence, remedy, partOf } = dependency
    const text = { check, title, evidence, remedy, ...(partOf && { partOf }) }
    if ('suspects' in dependency) {
      const suspects = new Set(dependency.suspects)
      const theirZones = new Set(dependency.suspects.map((node) => zoneOf.get(node)))
      const doubted = zones.filter((zone) => dependency.isAnywhere || theirZones.has(zone))
      return [
        { severity: 'unknown', ...text, nodes: names.filter((name) => suspects.has(name)), zones: doubted },
      ]
    }
    const fatal = {
      nodes: names.filter((name) => !dependency.holds((node) => node === name)),
      zones: zones.filter((zone) => !dependency.holds((node) => zoneOf.get(node) === zone)),
    }
    if (fatal.nodes.length + fatal.zones.length === 0) return []
    const down = !dependency.holds(() => false)
    return [
      { severity: dependency.isAddOn ? 'degraded' : 'failure', ...text, ...fatal, ...(down && { down }) },
    ]
  })
  const judge = (kind: 'nodes' | 'zones'): ((name: string) => Survives) => {
    const [fatal, doubted] = (['failure', 'unknown'] as const).map(
      (severity) => new Set(findings.flatMap((one) => (one.severity === severity ? one[kind] : []))),
    )
    return (name) => (fatal?.has(name) ? 'no' : doubted?.has(name) ? 'unknown' : 'yes')
  }
  return { findings, ofNode: judge('nodes'), ofZone: judge('zones') }
}

export const worstOf = (answers: readonly Survives[]): Survives =>
  answers.includes('no') ? 'no' : answers.includes('unknown') ? 'unknown' : 'yes'
