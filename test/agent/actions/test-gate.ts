import { type GateSettings, openGate } from '../../../src/agent/actions/gate.ts'

/** The real gate, with a clock, a file and reports that the test can see. */
export function testGate(settings: Partial<GateSettings> = {}, clock = { ms: 0 }, disk = { text: '' }) {
  const [events, waiting] = [[] as string[], new Map<string, string>()]
  const gate = openGate(
    { isDryRun: async () => false, ...settings },
    {
      nowMs: () => clock.ms,
      load: async () => disk.text,
      save: async (text) => Object.assign(disk, { text }),
      recordEvent: (reason) => void events.push(reason),
      reportWaiting: (part, why) => void (why ? waiting.set(part, why) : waiting.delete(part)),
    },
  )
  return { gate, clock, disk, events, waiting }
}
