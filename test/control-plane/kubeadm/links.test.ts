import { createSecureContext } from 'node:tls'
import { expect, onTestFinished, test } from 'vitest'
import { portHolder, testLink } from '../../../src/control-plane/kubeadm/agent/healing/links.ts'
import { freePort } from '../../e2e/support/etcd.ts'

const host = '127.0.0.1'
const linkTo = (ports: number[]) => testLink(host, ports, createSecureContext())

function holderOf(ports: number[]) {
  const listen = portHolder(ports.map((port) => ({ host, port })))
  onTestFinished(() => listen(false))
  return listen
}

test('a link is open only while every port is held', async () => {
  const ports = [await freePort(), await freePort()]
  const [first, second] = ports.map((port) => holderOf([port]))

  await first(true)
  expect(await linkTo(ports)).toBe('refused')
  await second(true)
  expect(await linkTo(ports)).toBe('open')
  await first(false)
  expect(await linkTo(ports)).toBe('refused')
})

test('if one port is taken, the others stay free for whoever took it', async () => {
  const [free, taken] = [await freePort(), await freePort()]
  await holderOf([taken])(true)

  await expect(holderOf([free, taken])(true)).rejects.toThrow(/EADDRINUSE/)

  expect(await linkTo([free])).toBe('refused')
})
