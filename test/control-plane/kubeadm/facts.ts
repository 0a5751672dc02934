import { factsIn } from '../../../src/base/exec/facts.ts'
import { type HostFacts, hostFacts } from '../../../src/control-plane/kubeadm/host/facts.ts'

/** By a part of a probe's command. All other probes find nothing. */
type Outputs = Record<string, string>

function outputOf(command: string, outputs: Outputs): string {
  const all = {
    ...outputs,
    'date +%s': String(Math.floor(Date.now() / 1000)),
    ActiveState: 'inactive\n\n'.repeat(3),
  }
  return Object.entries(all).find(([part]) => command.includes(part))?.[1] ?? ''
}

export const factsWith = (outputs: Outputs = {}): HostFacts =>
  factsIn(hostFacts, {
    host: 'a',
    askedMs: Date.now(),
    answeredMs: Date.now(),
    results: { get: ({ command }) => ({ output: outputOf(command, outputs), status: 0 }) },
  })

/** Answers `readFacts`. */
export function hostWith(name: string, outputs: Outputs) {
  function answer(script: string, at: number): string {
    const [, ...commands] = script.split('\n(set -- ')
    const results = commands.flatMap((command) => [outputOf(command, outputs), 0])
    return `${at} ${btoa([...results, '\nexit 0'].join('\0'))}`
  }
  return { name, run: async (words: string[]) => ({ stdout: words.slice(4).map(answer).join('\n') }) }
}
