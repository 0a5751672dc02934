import { decideRestart, type Restarts } from '../../../src/core/healing/own.ts'
import { durationMs } from '../../../src/spec/repair.ts'
import { inWords } from '../../control-plane/kubeadm/healing/story.ts'

const elapsedMs = 5_000

/** Plays a story of testdata/restarts.txt, and returns its lines with the answers that the decision gives. */
export function playRestarts(lines: readonly string[]): string[] {
  let restarts: Restarts = { count: 0 }
  const answer = (line: string): string[] => {
    const [state = '', time = ''] = line.split(' for ')
    const seen = { isBroken: state !== 'healthy', isPaused: state === 'broken and paused' }
    const said: string[] = []
    for (let passedMs = 0; passedMs < durationMs(time); passedMs += elapsedMs) {
      const next = decideRestart(restarts, seen, { elapsedMs, afterMs: 5 * 60_000 })
      restarts = next.restarts
      if (next.isDue) said.push(`-> after ${inWords(passedMs)}: restart`)
    }
    return said
  }
  return lines.filter((line) => !line.startsWith('->')).flatMap((line) => [line, ...answer(line)])
}
