import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { declaredNode, reportingRecreation } from '../../src/agent/node/registration.ts'
import { recreatedPart } from '../../src/state/store/heartbeats.ts'

function machine() {
  const file = join(mkdtempSync(join(tmpdir(), 'recreated-')), 'marker')
  const state = { exists: false, wouldRegister: true, waiting: {} }
  const context = { reportWaiting: (part, why) => Object.assign(state.waiting, { [part]: why }) }
  const node = {
    pollIntervalMs: 1,
    exists: async () => state.exists,
    prepare: async () => state.wouldRegister,
  }
  const startAgent = () => reportingRecreation(context, node, 'restart it', file)
  /** One round of the agent's loop. @returns its warning */
  async function poll(agent, exists: boolean): Promise<string | undefined> {
    state.exists = exists
    if (!(await agent.exists())) await agent.prepare()
    return state.waiting[recreatedPart]
  }
  return { state, startAgent, poll, reboot: () => rmSync(file) }
}

test('a Node that was registered again is reported until a reboot, also by the next agent', async () => {
  const { startAgent, poll, reboot } = machine()
  const agent = startAgent()
  expect(await poll(agent, true)).toBeUndefined()

  await poll(agent, false)

  expect(await poll(agent, true)).toContain('restart it')
  expect(await poll(startAgent(), true)).toContain('restart it')
  reboot()
  expect(await poll(startAgent(), true)).toBeUndefined()
})

test('a first registration is not reported, and neither is a Node that only seemed to be missing', async () => {
  const { state, startAgent, poll } = machine()
  const agent = startAgent()

  await poll(agent, false)
  expect(await poll(agent, true)).toBeUndefined()

  state.wouldRegister = false
  await poll(agent, false)
  expect(await poll(agent, true)).toBeUndefined()
})

test.each([
  ['vxlan', false],
  ['routed', false],
  ['cni', true],
  ['calico', true],
  ['cilium', true],
  ['flannel', true],
])('with the pod network %s, a machine in a cloud watches for that: %s', async (kind, isWatched) => {
  const parts: string[] = []
  const context = {
    identity: { machineId: 'nodes-1' },
    cluster: { spec: { networking: { kind } } },
    reportWaiting: (part: string) => parts.push(part),
  }

  await declaredNode(context as never, () => undefined).exists()

  expect(parts.includes(recreatedPart)).toBe(isWatched)
})
