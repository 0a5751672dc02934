import { mkdirSync, mkdtempSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { runsOf } from '../../src/agent/settings/log-tail.ts'

test('a pod that has logged nothing since is ignored, even if garbage collection touched its directory', async () => {
  const logs = mkdtempSync(join(tmpdir(), 'pods-'))
  const podWith = (uid: string, changedSeconds: number, loggedSeconds: Record<number, number>) => {
    const folder = join(logs, `kube-system_kube-apiserver-a_${uid}`, 'kube-apiserver')
    mkdirSync(folder, { recursive: true })
    for (const [run, seconds] of Object.entries(loggedSeconds)) {
      writeFileSync(join(folder, `${run}.log`), '')
      utimesSync(join(folder, `${run}.log`), seconds, seconds)
    }
    utimesSync(folder, changedSeconds, changedSeconds)
    return folder
  }
  const crashed = podWith('0a', 400, { 4: 100 })
  const current = podWith('0b', 250, { 9: 200, 10: 300 })

  const since = (ms: number) => runsOf('kube-apiserver', ms, logs)

  expect(await since(0)).toMatchObject({ folder: crashed, restarts: 4 })
  expect(await since(300_000)).toMatchObject({ folder: current, restarts: 10 })
  expect(await since(300_001)).toBeUndefined()
})
