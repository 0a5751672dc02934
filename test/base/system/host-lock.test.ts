import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { hostLockFile, takeHostLock, withHostLock } from '../../../src/base/system/host-lock.ts'

let folder = ''
let file = ''
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'hf-lock-'))
  file = join(folder, 'locks', 'x.lock')
})
afterEach(() => rmSync(folder, { recursive: true, force: true }))

const module = JSON.stringify(join(import.meta.dirname, '../../../src/base/system/host-lock.ts'))

/** Another process, which ends with this test. It has loaded the lock's module. */
async function run(script: string) {
  const child = spawn(
    process.execPath,
    ['--expose-gc', '--input-type=module', '-e', `import * as lock from ${module}\n${script}`],
    { stdio: ['ignore', 'pipe', 'inherit'] },
  )
  const [said] = (await once(child.stdout, 'data')) as [Buffer]
  return {
    pid: child.pid,
    said: String(said).trim(),
    async [Symbol.asyncDispose]() {
      if (child.exitCode === null && child.kill('SIGKILL')) await once(child, 'exit')
    },
  }
}

const holder = () =>
  run(`
    lock.withHostLock(${JSON.stringify(file)}, {}, () => new Promise(() => console.log('held')))
    setInterval(() => gc(), 10)`)

describe('the host lock', () => {
  test('lets one in at a time, and is free after a failure', async () => {
    let inside = 0
    const results = await Promise.allSettled(
      Array.from({ length: 10 }, (_, index) =>
        withHostLock(file, {}, async () => {
          expect(++inside).toBe(1)
          await sleep(1)
          inside--
          if (index === 3) throw new Error('of the action')
        }),
      ),
    )

    expect(results.filter(({ status }) => status === 'rejected')).toHaveLength(1)
    expect(takeHostLock(file)).toBe(true)
    expect(takeHostLock(file)).toBe(false)
  })

  test('names the holder, for as long as it lives and not longer', async () => {
    const waitedFor: (number | undefined)[] = []
    await using other = await holder()

    // Time for its garbage collector, which must not release the lock.
    const tried = withHostLock(file, { timeoutMs: 100, onWait: (pid) => waitedFor.push(pid) }, async () => 1)
    await expect(tried).rejects.toMatchObject({
      code: 'lock-timeout',
      message: expect.stringContaining(`Process ${other.pid} `),
    })
    await other[Symbol.asyncDispose]()

    expect(waitedFor).toEqual([other.pid])
    expect(await withHostLock(file, { timeoutMs: 2_000 }, async () => 2)).toBe(2)
  })

  test('a wait can be ended from outside', async () => {
    expect(takeHostLock(file)).toBe(true)
    const onWait = () => {
      throw new Error('enough')
    }

    await expect(withHostLock(file, { onWait }, async () => 1)).rejects.toThrow('enough')
  })

  test('can be opened by its owner alone, and leaves no other file', async () => {
    await withHostLock(file, {}, async () => {
      expect(readdirSync(join(folder, 'locks'))).toEqual(['x.lock'])
      expect(statSync(file).mode & 0o777).toBe(0o600)
    })
  })
})

describe.skipIf(process.getuid?.() !== 0)("root's locks and another user", () => {
  test('cannot be held by that user, neither the file nor the name in whatever way', async () => {
    const name = `test-${process.pid}`
    const own = hostLockFile(name)
    await withHostLock(own, {}, async () => {})
    await using other = await run(`
      process.setgroups([]); process.setgid(65534); process.setuid(65534)
      const net = await import('node:net')
      // Names in the kernel's abstract space belong to whoever is first.
      await new Promise((resolve) => net.createServer().listen('\\0holdfast/${name}', resolve))
      try { console.log(lock.takeHostLock(${JSON.stringify(own)})) } catch (error) { console.log(error.code) }
      setInterval(() => {}, 1000)`)

    expect(other.said).toBe('EACCES')
    expect(await withHostLock(own, { timeoutMs: 500 }, async () => 'taken')).toBe('taken')
    rmSync(own)
  })
})
