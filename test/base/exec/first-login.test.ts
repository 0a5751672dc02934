import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { afterFirstLogin } from '../../../src/base/exec/first-login.ts'

const newSocket = () => join(mkdtempSync(join(tmpdir(), 'login-')), 'socket')

/** The first of three commands runs until the test ends it. */
function startThree(socket: string | undefined) {
  const [started, first] = [[], Promise.withResolvers()]
  const results = ['first', 'second', 'third'].map((name) =>
    afterFirstLogin(socket, async () => {
      started.push(name)
      return name === 'first' ? first.promise : name
    }),
  )
  return { started, first, results }
}

test('commands that start together wait for the connection of the first, but not for its end', async () => {
  const socket = newSocket()
  const { started, results } = startThree(socket)
  await nextTurn()
  expect(started).toEqual(['first'])

  writeFileSync(socket, '')

  expect(await Promise.all(results.slice(1))).toEqual(['second', 'third'])
  expect(startThree(socket).started).toHaveLength(3)
})

test('if the first one fails, the others try for themselves', async () => {
  const { first, results } = startThree(newSocket())

  first.reject(new Error('refused'))

  await expect(results[0]).rejects.toThrow('refused')
  expect(await Promise.all(results.slice(1))).toEqual(['second', 'third'])
})

test('they also start if the first one hangs', async () => {
  expect(await Promise.all(startThree(newSocket()).results.slice(1))).toEqual(['second', 'third'])
})

test('nothing waits for a connection that is not shared', () => {
  expect(startThree(undefined).started).toHaveLength(3)
})
