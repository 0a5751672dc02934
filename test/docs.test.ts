import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import type { Command } from 'commander'
import { describe, expect, test } from 'vitest'
import { createCli } from '../src/cli/context.ts'
import { processIo } from '../src/cli/io.ts'
import { buildProgram } from '../src/cli/program.ts'

/** Everything that the documentation mentions must exist. */
const root = join(import.meta.dirname, '..')
const pages = ['README.md', 'CHANGELOG.md', ...markdownIn('docs')].map((path) => ({
  path,
  // HTML comments are notes for authors.
  text: readFileSync(join(root, path), 'utf8').replaceAll(/<!--[\s\S]*?-->/g, ''),
}))

function markdownIn(folder: string): string[] {
  return readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => join(folder, name))
    .sort()
}

/** GitHub's: lower case, punctuation gone, blanks become dashes. */
const anchorOf = (heading: string): string =>
  heading
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N}\s_-]/gu, '')
    .trim()
    .replaceAll(/\s/g, '-')

const anchorsIn = (text: string): string[] =>
  [...withoutFences(text).matchAll(/^#+ (.+)$/gm)].map((match) => anchorOf(match[1] ?? ''))

const withoutFences = (text: string): string => text.replaceAll(/^```[\s\S]*?^```/gm, '')

/** Fenced blocks and words in backticks: what a reader would type or look for. */
const codeIn = (text: string): string[] => [
  ...[...text.matchAll(/^```\w*\n([\s\S]*?)^```/gm)].map((match) => match[1] ?? ''),
  ...[...withoutFences(text).matchAll(/`([^`]+)`/g)].map((match) => (match[1] ?? '').replaceAll('\n', ' ')),
]

describe.each(pages)('$path', ({ path, text }) => {
  test('every link to a file leads to one, and to a heading of it', () => {
    const links = [...withoutFences(text).matchAll(/\]\(([^)\s]+)\)/g)].map((match) => match[1] ?? '')

    const dead = links
      .filter((link) => !/^[a-z]+:/.test(link))
      .filter((link) => {
        const [file = '', anchor] = link.split('#')
        const target = file === '' ? join(root, path) : resolve(root, dirname(path), file)
        if (!existsSync(target)) return true
        return anchor !== undefined && !anchorsIn(readFileSync(target, 'utf8')).includes(anchor)
      })

    expect(dead).toEqual([])
  })

  test('every path of ours that is named is there', () => {
    const named = [
      ...text.matchAll(/(?<![\w./-])(?:src|test|scripts|bench|examples|assets\/modules)\/[\w./*-]+/g),
    ]
      .map((match) => match[0].replace(/[.,/]+$/, ''))
      // Names with a part to be filled in.
      .filter((name) => !/\*|NAME/.test(name))

    expect(named.filter((name) => !existsSync(join(root, name)))).toEqual([])
  })

  test('every command of holdfast that is shown is one', () => {
    const shown = codeIn(text).flatMap((code) =>
      [...code.matchAll(/(?<![\w/-])(?:\.\/)?holdfast (?! )([^\n|;&#)`]+)/g)].map((match) => match[1] ?? ''),
    )

    // A command may be the quoted argument of another one.
    const wordsOf = (command: string) => command.trim().replace(/'$/, '').split(/\s+/)

    expect(shown.filter((command) => !isCommand(wordsOf(command)))).toEqual([])
  })
})

const program = buildProgram(createCli(processIo()))
const named = (command: Command, word: string): Command | undefined =>
  command.commands.find((one) => one.name() === word || one.aliases().includes(word))

/** The verb, and what follows it where it has verbs of its own; every option must be one of theirs. */
function isCommand(words: readonly string[]): boolean {
  const rest = [...words]
  while (rest[0]?.startsWith('--'))
    rest.splice(0, ['--cluster', '--name', '--state'].includes(rest[0]) ? 2 : 1)
  const [verb = '', next = '', third = ''] = rest
  // `holdfast COMMAND` is a place to be filled in; an installation is asked of the start script itself.
  if (/^[A-Z]+$/.test(verb) || verb === '' || verb === '…') return true
  let command = named(program, verb)
  if (!command) return false
  if (verb === 'kubectl' || verb === 'shell') return true
  const below = /^[a-z]/.test(next) ? named(command, next) : undefined
  if (command.commands.length > 0 && /^[a-z]/.test(next) && !below) return false
  command = (below && named(below, third)) ?? below ?? command
  const known = [...command.options, ...program.options].flatMap(({ long, short }) => [long, short])
  const own = rest.includes('--') ? rest.slice(0, rest.indexOf('--')) : rest
  const options = own.filter((word) => /^--?[a-z]/.test(word)).map((word) => word.split('=')[0])
  return options.every((option) => option === '--help' || known.includes(option))
}

const page = (name: string) => pages.find(({ path }) => path === name)?.text ?? ''

test('the page of commands has every verb', () => {
  const headings = [...page('docs/cli.md').matchAll(/^## (.+)$/gm)].map((match) => match[1])

  const listed = program.createHelp().visibleCommands(program)

  expect(headings.sort()).toEqual(['Older spellings', ...listed.map((command) => command.name())].sort())
})

test('the table in the README has every page, once', () => {
  const listed = [...page('README.md').matchAll(/^\| \[[^\]]+\]\(([^)]+)\) \|/gm)].map((match) => match[1])
  const beside = readdirSync(root).filter((name) => name.endsWith('.md') && name !== 'README.md')

  expect(listed.sort()).toEqual([...beside, ...markdownIn('docs')].sort())
})
