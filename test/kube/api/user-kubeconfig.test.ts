import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { readUserContext } from '../../../src/kube/api/user-kubeconfig.ts'
import { scratch } from '../../assets/scratch.ts'

const text = `\ufeffcurrent-context: café\r
contexts: [{name: café, context: {cluster: one, user: me}}]\r
clusters: [{name: one, cluster: {server: "https://127.0.0.1:6443"}}]\r
users: [{name: me, user: {token: any}}]\r
`

async function read(content: Buffer | string) {
  const file = join(await scratch(), 'config')
  writeFileSync(file, content)
  return readUserContext([file], undefined, '')
}

test.each([
  ['UTF-8', Buffer.from(text)],
  ['UTF-16LE', Buffer.from(text, 'utf16le')],
  ['UTF-16BE', Buffer.from(text, 'utf16le').swap16()],
])('a kubeconfig may be in %s', async (_, content) => {
  expect(await read(content)).toMatchObject({ name: 'café', server: 'https://127.0.0.1:6443' })
})

test('a huge kubeconfig is refused', async () => {
  await expect(read(text + '#'.repeat(5e6))).rejects.toMatchObject({ code: 'kubeconfig-unusable' })
})
