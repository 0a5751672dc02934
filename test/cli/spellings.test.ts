import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Command } from 'commander'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { createCli } from '../../src/cli/context.ts'
import type { Io } from '../../src/cli/io.ts'
import { buildProgram } from '../../src/cli/program.ts'
import { resolveCommand } from '../../src/cli/resolve-command.ts'
import { type TestCli, testCli } from './support.ts'

let cli: TestCli
beforeEach(() => {
  cli = testCli()
})
afterEach(() => cli.remove())

/** Progress has times, which differ between runs. */
const run = (words: string) => cli.run(words.split(' '), { env: { HOLDFAST_QUIET: '1' } })
const newProgram = (): Command => buildProgram(createCli({ env: {} } as Io))

const published = readFileSync(join(import.meta.dirname, 'published-commands.txt'), 'utf8')
  .split('\n')
  .filter((line) => line.startsWith('holdfast'))
  .map((line) => {
    const [usage = '', flags = ''] = line.split(':')
    const words = usage.split(' ').slice(1)
    return {
      usage,
      path: words.filter((word) => /^[a-z]/.test(word)),
      operands: words.filter((word) => /^[<[]/.test(word)),
      flags: flags.split(' ').filter(Boolean),
    }
  })

/** Parses the words, and returns the command that would run. */
function commandFor(words: readonly string[]): unknown {
  const program = newProgram().hook('preAction', (_, command) => {
    throw command.name()
  })
  try {
    return program.parse(words, { from: 'user' })
  } catch (thrown) {
    return thrown
  }
}

test.each(published)('$usage is still accepted, with all its flags', ({ path, operands, flags }) => {
  const { command, path: found } = resolveCommand(newProgram(), path)
  const accepted = command.options.flatMap(({ short, long, required }) =>
    [short, long].map((flag) => `${flag}${required ? '=' : ''}`),
  )

  expect(found).toEqual(path)
  expect(accepted).toEqual(expect.arrayContaining(flags))
  if (command.commands.length > 0) return
  const mandatory = command.options.filter((one) => one.mandatory).map(({ long }) => `${long}=x`)
  for (const given of [operands, operands.filter((one) => one.startsWith('<'))]) {
    // `bash` is a valid value of every argument, also of SHELL.
    const values = given.flatMap((one) => (one.includes('...') ? ['bash', 'bash'] : ['bash']))
    expect(commandFor([...path, ...mandatory, ...values])).toBe(command.name())
  }
})

describe('with several clusters', () => {
  beforeEach(async () => {
    for (const name of ['one', 'two']) await run(`create cluster ${name}`)
  })

  test.each([
    'update cluster two',
    'update cluster --cluster two',
    'update cluster --cluster=two --name two',
    '--cluster two update cluster',
  ])('%s selects one', async (words) => {
    expect(JSON.parse((await run(`${words} -o json`)).out).cluster).toBe('two')
  })

  test.each(['status two', 'status two kubelet', 'stop kubelet two'])(
    'component %s names the cluster',
    async (words) => {
      const ran = await run(`component ${words}`)

      expect(ran.err).toContain('No machines found for cluster "two"')
    },
  )

  test('a misspelled component is not taken for a cluster', async () => {
    const { out } = await run('component status two kubelt -o json')

    expect(JSON.parse(out).error).toMatchObject({
      code: 'component-unknown',
      message: expect.stringContaining('kubelt'),
    })
  })

  test('host release does not take its cluster from the environment', async () => {
    const ran = await cli.run(['host', 'release'], { env: { HOLDFAST_CLUSTER: 'one' } })

    expect(ran).toMatchObject({ code: 2, err: expect.stringContaining('Specify the cluster') })
  })
})

test.each([
  ['adopt admin@10.0.0.1', 'host adopt'],
  ['update fleet shop --yes', 'fleet update'],
  ['create fleet shop', 'fleet create'],
])('`%s` is refused, and suggests `%s`', async (words, meant) => {
  expect(await run(words)).toMatchObject({ code: 2, err: expect.stringContaining(`\`holdfast ${meant}\`?`) })
})

test('--cluster is an error where --clusters was meant', async () => {
  const ran = await run('fleet apply shop --app web --cluster 2')

  expect(ran).toMatchObject({ code: 2, err: expect.stringContaining('--clusters') })
})

test.each([
  ['--fleet app', '"app"'],
  ['--fleet help', '"help"'],
  ['', 'Specify one fleet'],
  ['shop --fleet app', 'Specify one fleet'],
])('`fleet delete %s` names a fleet that could be taken for a command', async (words, said) => {
  const { code, err } = await run(`fleet delete --yes ${words}`.trim())

  expect([code === 0, err]).toEqual([false, expect.stringContaining(said)])
})

test('fleet delete does not delete the fleet if `app` was left out', () => {
  expect(commandFor(['fleet', 'delete', 'shop', 'web', '--yes'])).toMatchObject({
    code: 'commander.excessArguments',
  })
})

test.each([
  ['kubectl --cluster one get pods --cluster own', ['get', 'pods', '--cluster', 'own']],
  ['shell --cluster one machine tool --cluster own', ['machine', 'tool', '--cluster', 'own']],
])('in `%s`, the second --cluster is passed on', (words, passedOn) => {
  let parsed: unknown
  const program = newProgram().hook('preAction', (_, command) => {
    parsed = { options: command.opts(), args: command.args }
    throw new Error('parsed')
  })

  expect(() => program.parse(words.split(' '), { from: 'user' })).toThrow('parsed')

  expect(parsed).toEqual({ options: { name: 'one' }, args: passedOn })
})
