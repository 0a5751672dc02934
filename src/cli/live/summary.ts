import type { Counters, Scene } from './scene.ts'

/** A one-line summary of a scene. A new line is worth printing only when `key` changes. */
export function summaryOf(scene: Scene): { key: string; text: string } {
  const etcd = scene.etcds.map((name) => {
    const status = scene.etcd[name]
    return status
      ? `etcd ${name} ${status.healthy} of ${status.voters} voters`
      : `etcd ${name} does not answer`
  })
  const machines = scene.masters
    .filter((master) => master.state !== 'running')
    .map((master) => `${master.machine} ${master.state}`)
  const facts = [...etcd, quorumWords(scene.mayLose), ...machines]
  const application = scene.application ? `; application: ${countersWords(scene.application.counters)}` : ''
  return {
    key: [scene.phase, ...facts, ...scene.masters.map((master) => master.machine), scene.counters.lost].join(
      '|',
    ),
    text: `${scene.phase}: ${facts.join(', ')}; ${countersWords(scene.counters)}${application}`,
  }
}

function countersWords({ sent, failed, longestGapMs, lost }: Counters): string {
  const counted = lost === undefined ? '' : `, ${lost} lost`
  return `${sent} sent, ${failed} failed, longest gap ${(longestGapMs / 1000).toFixed(2)} s${counted}`
}

function quorumWords(mayLose: number | undefined): string {
  if (mayLose === undefined) return 'quorum not known'
  return mayLose < 0 ? 'quorum lost' : `may lose ${mayLose} more`
}
