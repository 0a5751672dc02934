import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { resolveHome } from '../../../src/base/system/home.ts'
import { otherComputer } from '../../base/system/other-computer.ts'
import { complaintsAbout, hasShape, shapes } from '../../cli/json-page.ts'
import { nodes, targetIn } from '../../e2e/support/client.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { startHosts, stopHosts, type TestHost } from '../../e2e/support/ssh-hosts.ts'

const dir = mkdtempSync(join(tmpdir(), 'hf-hosts-'))
const home = { ...resolveHome({ HOLDFAST_HOME: dir }), cache: resolveHome().cache }
const computer = otherComputer()
let hosts: TestHost[]

beforeAll(async () => {
  hosts = await startHosts({ names: ['host-a', 'host-b', 'host-c'], home })
  await kubeadmCluster(hosts)
})
afterAll(async () => {
  await stopHosts(home)
  computer.remove()
  rmSync(dir, { recursive: true, force: true })
})

test('an operator without root, /proc and GNU’s programs makes a cluster on hosts highly available', async () => {
  const outputs: string[] = []
  const run = async (command: string, ...more: string[]): Promise<string> => {
    const shape = shapes.get(command)
    const words = [...command.split(' '), '--name', 'shop', ...(shape ? ['-o', 'json'] : []), ...more]
    const { code, out, err } = await computer.holdfast(...words)
    expect(code, `${command}\n${err}${out}`).toBe(0)
    if (shape) outputs.push(hasShape(shape, JSON.parse(out)))
    return out
  }
  const { address, identityFile = '' } = hosts[0]?.ssh ?? {}
  const key = computer.give('key', readFileSync(identityFile, 'utf8'))

  await run('host adopt', `admin@${address}`, '--identity', key, '--accept-new-host-keys')
  await run('host convert', '--masters', 'host-a,host-b,host-c', '--yes')
  await run('export backup-key')
  await run('validate cluster', '--wait', '2m')
  await run('export kubeconfig')
  await run('backup create')
  await run('backup list')
  await run('get machines')
  await run('component status')
  await run('certs list')
  const members = JSON.parse(await run('etcd status'))
  const name = await run('shell', 'host-b', '--', 'hostname')

  expect(members).toHaveLength(3)
  expect(name).toBe('host-b\n')
  expect(await nodes(targetIn(readFileSync(join(computer.folder, '.kube/config'), 'utf8')))).toHaveLength(3)
  expect(complaintsAbout(outputs)).toEqual([])
})
