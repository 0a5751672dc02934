import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Command } from 'commander'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { createCli } from '../../src/cli/context.ts'
import type { Io } from '../../src/cli/io.ts'
import { durationMs } from '../../src/cli/options.ts'
import { actingWithoutYes, buildProgram } from '../../src/cli/program.ts'
import { type TestCli, testCli } from './support.ts'

let cli: TestCli
beforeEach(() => {
  cli = testCli()
})
afterEach(() => cli.remove())

const run = (words: string) => cli.run(words.split(' '))

describe('help', () => {
  test.each(allVerbs())('of %s: the same both ways, with an example, nothing said twice', async (verb) => {
    const help = await run(`help ${verb}`)
    const flag = await run(`${verb} --help`)

    expect(help).toMatchObject({ code: 0, err: '' })
    expect(help.out).toContain(`Usage: holdfast ${verb.split(' ')[0]}`)
    expect(help.out).toBe(flag.out)
    expect(help.out).toMatch(/Examples?:\n {2}\S/)
    expect(help.out).not.toMatch(/\(default: [^)]*\)\s+\(default/)
    expect(help.out).not.toMatch(/table, json or yaml/)
    expect(help.out.split('\n').filter((line) => line.length > 100)).toEqual([])
    expect(help.out).not.toMatch(/--name\b/)
  })

  test('says so if a command acts without --yes, and the guide lists each', async () => {
    const changesNoCluster =
      /^(get|export|assets|edit|import|validate) |\b(list|list-keys|status|apps|validate|verify|diff|kubectl|check|diagnose|adopt|iam-policy)$|^(completion|events|help|inspect|logs|notifications test|replace|shell|support-bundle|ui|version)$/
    const guide = readFileSync(join(import.meta.dirname, '../../docs/how-it-works.md'), 'utf8')
    const unexplained = []

    for (const verb of allVerbs()) {
      const help = (await run(`${verb} --help`)).out.replace(/\s+/g, ' ')
      if (verb in actingWithoutYes) {
        expect(help).toContain('acts immediately, without --yes')
        expect(guide).toContain(`\`${verb}\``)
      } else if (!/ --yes |Commands:/.test(help.split('Example')[0]) && !changesNoCluster.test(verb))
        unexplained.push(verb)
    }

    expect(unexplained).toEqual([])
  })

  test.each(['backup restore', 'recover', 'etcd restore', 'restore'])(
    'of %s tells the four ways to restore apart',
    async (verb) => {
      expect((await run(`${verb} --help`)).out).toMatch(
        /lost quorum.* holdfast recover\n.* holdfast etcd restore\n/,
      )
    },
  )

  test('of a group of verbs has the short name that people type', async () => {
    expect((await run('get --help')).out).toContain('instancegroups|ig ')
  })

  test('lists each command on one line, under a few headings', async () => {
    const { out } = await run('--help')

    const groups = out.split('\n\n').filter((part) => /^.*:\n {2}(?!holdfast)[a-z]/.test(part))
    expect(groups).toHaveLength(6)
    for (const [, ...lines] of groups.map((group) => group.split('\n'))) {
      expect(lines.length).toBeLessThan(10)
      for (const line of lines) expect(line).toMatch(/^ {2}[a-z].{0,97}$/)
    }
  })

  test('by itself, and of itself', async () => {
    expect((await run('help')).out).toBe((await run('--help')).out)
    expect((await run('help --help')).out).toContain('Usage: holdfast help')
  })

  test('has the defaults that a cluster gets', async () => {
    const shown = (await run('create cluster --help')).out.replace(/\s+/g, ' ')
    const [{ cluster, groups }] = JSON.parse((await run('create cluster x --dry-run -o json')).out)
    const sizeOf = (role: string) =>
      groups
        .filter((group: { spec: { role: string } }) => group.spec.role === role)
        .reduce((sum: number, group: { spec: { size: number } }) => sum + group.spec.size, 0)

    for (const [option, value] of [
      ['masters', sizeOf('master')],
      ['workers', sizeOf('node')],
      ['zones', cluster.spec.zones.join(',')],
      ['networking', cluster.spec.networking.kind],
      ['egress', cluster.spec.egress],
    ]) {
      expect(shown, option).toMatch(new RegExp(`--${option} [^()]*\\(default: ${value}\\)`))
    }
  })
})

test.each(['-V', '--version'])('%s', async (option) => {
  const { version } = JSON.parse(readFileSync(`${import.meta.dirname}/../../package.json`, 'utf8'))

  expect(await run(option)).toMatchObject({ code: 0, out: `holdfast ${version}\n` })
})

test.each([
  ['90', 90_000],
  ['90s', 90_000],
  ['2m30s', 150_000],
  ['1h5m', 3_900_000],
  ['250ms', 250],
])('the duration %s', (text, ms) => {
  expect(durationMs(text)).toBe(ms)
})

test.each(['', 's', '1.5m', '2m30', '-5s'])('"%s" is no duration', (text) => {
  expect(() => durationMs(text)).toThrow('Use a duration')
})

test('masters are listed and planned from seat to seat', async () => {
  const planned = await run('create cluster x --zones a,b -o json')
  const listed = await run('get ig x -o json')

  const seats = JSON.parse(listed.out).map((group: { spec: { seat?: string } }) => group.spec.seat)
  expect(seats).toEqual(['a', 'b', 'c', undefined])
  const steps: { where: string }[] = JSON.parse(planned.out).steps
  const masters = steps.filter(({ where }) => where.startsWith('group master')).map(({ where }) => where)
  expect(masters).toEqual(['group master-a-1', 'group master-b', 'group master-a-2'])
})

test('what was written in an editor that failed is kept', async () => {
  await run('create cluster x')
  const before = cli.snapshot()
  let file = ''

  const ran = await cli.run(['edit', 'cluster', 'x'], {
    attach: async (command) => {
      file = command.at(-1) ?? ''
      writeFileSync(file, 'half a thought')
      return 1
    },
  })

  expect(ran.code).toBe(1)
  expect(ran.err).toContain(file)
  expect(readFileSync(file, 'utf8')).toBe('half a thought')
  expect(cli.snapshot()).toEqual(before)
  rmSync(dirname(file), { recursive: true })
})

test.each([
  ['everywhere', /(name|cluster): x$/gm, 'declares y, but you are editing x'],
  ['alone', /(name): x$/gm, 'contains several clusters: y, x'],
])('a cluster that is given another name %s in an editor stays what it is', async (_, places, said) => {
  await run('create cluster x')
  const before = cli.snapshot()

  const ran = await cli.run(['edit', 'cluster', 'x'], {
    attach: async (command) => {
      const file = command.at(-1) ?? ''
      writeFileSync(file, readFileSync(file, 'utf8').replaceAll(places, '$1: y'))
      return 0
    },
  })

  expect(ran.code).toBe(2)
  expect(ran.err).toContain(`x.yaml ${said}\n→ A cluster cannot be renamed.`)
  expect(cli.snapshot()).toEqual(before)
  rmSync(dirname(ran.err.match(/\/\S+x\.yaml/)?.[0] ?? ''), { recursive: true })
})

/** Every verb and group of verbs, as words. */
function allVerbs(): string[] {
  const below = (command: Command, path: readonly string[]): string[] =>
    command.commands.flatMap((verb) => {
      const words = [...path, verb.name()]
      return [words.join(' '), ...below(verb, words)]
    })
  return below(buildProgram(createCli({ env: {} } as Io)), []).filter((words) => words !== 'help')
}
