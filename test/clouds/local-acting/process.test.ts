import { spawn } from 'node:child_process'
import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import {
  identityOf,
  isRunning,
  killProcess,
  type ProcessIdentity,
  spawnDetached,
} from '../../../src/base/exec/process.ts'
import { until } from '../../../src/base/until.ts'
import { hostActions } from '../../../src/clouds/local/daemon/host.ts'

let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'hf-process-'))
})
afterAll(() => rm(folder, { recursive: true, force: true }))

describe('detached processes', () => {
  test('run in a session of their own, write to their log, and are known by number and start', async () => {
    const logFile = join(folder, 'log')
    await writeFile(logFile, 'x'.repeat(1024 * 1024 + 1))

    const started = await spawnDetached({
      name: 'hf-test-detached',
      command: ['sh', '-c', 'echo hello; exec sleep 60'],
      logFile,
    })

    try {
      await until(async () => (await readFile(logFile, 'utf8')) === 'hello\n', {
        timeoutMs: 2_000,
        everyMs: 20,
      })
      expect(await readFile(logFile, 'utf8')).toBe('hello\n')
      expect((await stat(`${logFile}.1`)).size).toBe(1024 * 1024 + 1)
      const fields = (await readFile(`/proc/${started.pid}/stat`, 'utf8')).split(') ')[1]?.split(' ')
      expect(fields?.[3]).toBe(String(started.pid))
      expect(await isRunning(started)).toBe(true)
      expect(await isRunning({ ...started, startTime: '1' })).toBe(false)
      expect(await isRunning({ ...started, boot: 'another' })).toBe(false)
      const { boot: _notYet, ...earlier } = started
      expect(await isRunning(earlier as ProcessIdentity)).toBe(false)
      expect([started, { ...started, boot: 'another' }].map(hostActions.isRunning)).toEqual([true, false])
    } finally {
      expect(await killProcess(started)).toBe(true)
    }
    expect(await isRunning(started)).toBe(false)
  })

  test('a command that is not there is an error', async () => {
    const wanted = spawnDetached({
      name: 'hf-test-none',
      command: ['/no/such'],
      logFile: join(folder, 'none'),
    })

    await expect(wanted).rejects.toMatchObject({ code: 'process-not-started' })
  })

  test('a zombie does not count as running', async () => {
    const child = spawn('sh', ['-c', 'sleep 0 & echo $!; exec sleep 5'])
    const text = await new Promise<string>((resolve) =>
      child.stdout.on('data', (data) => resolve(String(data))),
    )
    await sleep(100)

    expect(await identityOf(Number(text))).toBeUndefined()
    child.kill()
  })
})
