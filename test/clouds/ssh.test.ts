import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { HoldfastError } from '../../src/base/errors.ts'
import { silentHosts } from '../../src/clouds/ssh.ts'

const failing = (code: 'host-unreachable' | 'host-key-changed') => async () => {
  await sleep(20)
  throw new HoldfastError(code, code)
}

async function deadHost() {
  const ran: string[] = []
  const host = {
    ran,
    connect: failing('host-unreachable') as () => Promise<unknown>,
    run: silentHosts(5)('a', async ([program]) => {
      await host.connect()
      ran.push(program)
      return { stdout: '', stderr: '' }
    }),
  }
  await expect(host.run(['first'])).rejects.toThrow('host-unreachable')
  return host
}

test('a dead host is not waited for again, and commands that failed never run', async () => {
  const host = await deadHost()
  let answer = (_: unknown) => {}
  const connected = new Promise((resolve) => {
    answer = resolve
  })
  host.connect = () => connected

  await expect(host.run(['second'])).rejects.toThrow('host-unreachable')
  await expect(host.run(['third'])).rejects.toThrow('host-unreachable')
  answer(true)
  await sleep(1)
  await host.run(['fourth'])

  expect(host.ran).toEqual(['true', 'fourth'])
})

test('a host that is back is used at once', async () => {
  const host = await deadHost()
  host.connect = async () => {}

  await host.run(['second'])

  expect(host.ran).toContain('second')
})

test('a host that comes back with another key says so', async () => {
  const host = await deadHost()
  host.connect = failing('host-key-changed')

  await expect.poll(() => host.run(['second']).catch(String)).toContain('host-key-changed')
})
