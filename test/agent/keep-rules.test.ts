import { expect, test } from 'vitest'
import { rulesKeeper } from '../../src/agent/node/keep-rules.ts'

const [ports, services] = ['table ip holdfast-ports\n', 'table ip kube-proxy\n']

/** The rounds in which it acts. */
async function actionsFor(observed: string[], failingRound = -1) {
  const done = { reserved: [], restarted: [] }
  let round = 0
  const check = rulesKeeper({
    listTables: async () => observed[round],
    reservations: async () => [],
    load: async () => void done.reserved.push(round),
    async restartKubeProxy() {
      if (round === failingRound) throw new Error('containerd does not answer')
      done.restarted.push(round)
    },
  })
  for (; round < observed.length; round++) await check().catch(() => {})
  return done
}

test('each time that the tables vanish they are put back once, and kube-proxy is left alone until it had one', async () => {
  const done = await actionsFor([ports, ports, ports + services, '', ports, ports + services, ports])

  expect(done).toEqual({ reserved: [0, 3], restarted: [3, 6] })
})

test('a restart that fails is repeated, and does not hold up the ports', async () => {
  expect(await actionsFor([services, '', ports, ports], 1)).toEqual({ reserved: [0, 1], restarted: [2] })
})
