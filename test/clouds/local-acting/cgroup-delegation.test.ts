import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { delegateControllers } from '../../../src/clouds/local/machine/cgroup.ts'
import { scratch } from '../../assets/scratch.ts'

const unified = ['/sys/fs/cgroup', '/sys/fs/cgroup/unified'].find((folder) =>
  existsSync(join(folder, 'cgroup.controllers')),
)
const read = (...path: string[]): string => readFileSync(join(...path), 'utf8').trim()

test.runIf(unified && process.getuid?.() === 0)(
  'the processes of a container’s top group move into a child, and its controllers are passed on',
  async () => {
    const top = join(unified ?? '', `holdfast-test-${process.pid}`)
    mkdirSync(top)
    const child = spawn('sleep', ['120'])
    onTestFinished(async () => {
      child.kill('SIGKILL')
      await once(child, 'exit')
      for (const folder of [join(top, 'init'), top].filter(existsSync)) rmdirSync(folder)
    })
    writeFileSync(join(top, 'cgroup.procs'), `${child.pid}`)

    await delegateControllers(top)
    await delegateControllers(top)

    expect(read(top, 'cgroup.procs')).toBe('')
    expect(read(top, 'init/cgroup.procs')).toBe(`${child.pid}`)
    expect(read(top, 'cgroup.subtree_control')).toBe(read(top, 'cgroup.controllers'))
  },
)

/** Plain files in the place of a group's. */
async function groupWith(files: Record<string, string>): Promise<string> {
  const folder = await scratch()
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, `cgroup.${name}`), text)
  return folder
}

test('the processes of the host’s root group stay where they are', async () => {
  const root = await groupWith({ procs: '1\n2\n', controllers: 'cpu memory\n' })

  await delegateControllers(root)

  expect(readdirSync(root).sort()).toEqual(['cgroup.controllers', 'cgroup.procs'])
})

test('all controllers are enabled in one write, and a refusal is an error', async () => {
  const files = { type: 'domain\n', procs: '', controllers: 'cpu memory\n' }
  const [usable, refusing] = [await groupWith(files), await groupWith(files)]
  mkdirSync(join(refusing, 'cgroup.subtree_control'))

  await delegateControllers(usable)

  expect(read(usable, 'cgroup.subtree_control')).toBe('+cpu +memory')
  await expect(delegateControllers(refusing)).rejects.toMatchObject({ code: 'cgroup-not-usable' })
})
