import { expect, test, vi } from 'vitest'
import { hedge } from '../../../src/control-plane/kubeadm/connect/clients.ts'

const never = new Promise<string>(() => {})
const failing = (why: string) => Promise.reject(new Error(why))

test('no other is asked if the first answers in time', async () => {
  const others = vi.fn(() => [Promise.resolve('other')])

  expect(await hedge(Promise.resolve('first'), others, 60_000)).toBe('first')
  expect(others).not.toHaveBeenCalled()
})

test('another one answers for one that hangs', async () => {
  expect(await hedge(never, () => [failing('down'), Promise.resolve('other')], 1)).toBe('other')
})

test('a failure ends the head start', async () => {
  expect(await hedge(failing('reset'), () => [Promise.resolve('other')], 60_000)).toBe('other')
})

test('if none answers, the error is that of the first', async () => {
  await expect(hedge(failing('first'), () => [failing('other')], 1)).rejects.toThrow('first')
})
