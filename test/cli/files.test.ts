import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import fc from 'fast-check'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { writeDeclaration } from '../../src/spec/write.ts'
import { soundDeclaration } from '../spec/arbitrary.ts'
import { type TestCli, testCli } from './support.ts'

let cli: TestCli
beforeEach(() => {
  cli = testCli()
})
afterEach(() => cli.remove())

function write(name: string, content: string | Buffer): string {
  mkdirSync(dirname(join(cli.cwd, name)), { recursive: true })
  writeFileSync(join(cli.cwd, name), content)
  return name
}
const run = (line: string) => cli.run(line.split(' '))
const dryRun = (content: string | Buffer) => run(`create -f ${write('x.yaml', content)} --dry-run`)

const cluster = (spec = '') =>
  `apiVersion: holdfast.dev/v1\nkind: Cluster\nmetadata:\n  name: one\nspec:\n  cloudLabels:\n    owner: Jürgen\n${spec}`
const group = (name: string, spec = 'role: node, zones: [a]') =>
  `apiVersion: holdfast.dev/v1\nkind: InstanceGroup\nmetadata: {name: ${name}, cluster: one}\nspec: {${spec}}\n`
const master = group('boss', 'role: master, zones: [a]')
const clean = `${cluster()}---\n${master}`

test.each<[string, string | Buffer]>([
  ['a byte order mark', `\ufeff${clean}`],
  ['CRLF', clean.replaceAll('\n', '\r\n')],
  ['CR', clean.replaceAll('\n', '\r')],
  ['UTF-16 from PowerShell', Buffer.from(`\ufeff${clean.replaceAll('\n', '\r\n')}`, 'utf16le')],
  ['big-endian UTF-16', Buffer.from(`\ufeff${clean}`, 'utf16le').swap16()],
  ['an anchor', clean.replace('{name: boss, cluster: one}', '{name: boss, cluster: &c one}')],
  ['merge keys', clean.replace('role: master, zones: [a]', '<<: [{role: node}, {zones: [a]}], role: master')],
])('a file with %s gives the same declaration', async (_, content) => {
  const expected = await dryRun(clean)

  expect(await dryRun(content)).toEqual(expected)
  expect(expected.out).toContain('Jürgen')
})

test.each<[string, string | Buffer, RegExp]>([
  ['Latin-1', Buffer.from(clean, 'latin1'), /line 7 .*Latin-1/],
  ['UTF-16 without a mark', Buffer.from(clean, 'utf16le'), /without a byte order mark/],
  ['UTF-32', Buffer.from('fffe000061000000', 'hex'), /UTF-32/],
  ['2 MiB', `${clean}# ${'x'.repeat(2 ** 21)}`, /1 MiB/],
  ['100,000 brackets', '['.repeat(100_000), /50 levels/],
  [
    '1,000 indented levels',
    Array.from({ length: 1_000 }, (_, at) => `${' '.repeat(at)}a:`).join('\n'),
    /50 levels/,
  ],
  ['50,000 keys', Array.from({ length: 50_000 }, (_, at) => `k${at}: 1`).join('\n'), /5000 entries/],
  ...[1_001, 5_000].map((count): [string, string, RegExp] => [
    `${count} groups`,
    [cluster(), ...Array.from({ length: count }, (_, at) => group(`g${at}`))].join('---\n'),
    /1000 groups/,
  ]),
])('a file with %s is refused for that reason alone', async (_, content, reason) => {
  const { code, err } = await dryRun(content)

  expect(code).toBe(2)
  expect(err).toMatch(reason)
  expect(err.split('\n').length).toBeLessThan(6)
})

test('input that never ends is refused', async () => {
  expect(await run('create -f /dev/zero')).toMatchObject({ code: 2, err: expect.stringContaining('1 MiB') })
})

test('at most 20 problems are printed, and programs get all', async () => {
  const file = write(
    'x.yaml',
    `${cluster(Array.from({ length: 30 }, (_, at) => `  wrong${at}: 1\n`).join(''))}---\n${master}`,
  )

  const [text, json] = [await run(`create -f ${file}`), await run(`create -f ${file} -o json`)]

  expect(text.err.match(/^ {2}error /gm)).toHaveLength(20)
  expect(text.err).toContain('10 more')
  expect(JSON.parse(json.out).error.problems).toHaveLength(30)
})

test('every file and folder counts, and a problem names its own file', async () => {
  write('groups/boss.yml', master)
  write('groups/README.md', 'not: [read')
  await run(`create -f ${write('cluster.yaml', cluster())} -f groups -f groups/boss.yml`)
  write('cluster.yaml', cluster('  podSecurity: restricted\n'))

  const replaced = await run(`replace -f cluster.yaml -f ${write('more.yaml', group('more'))}`)
  const twice = await run(`replace -f more.yaml -f ${write('copy.yaml', group('more'))}`)
  const wrong = await run(
    `create --dry-run -f cluster.yaml -f groups -f ${write('bad.yaml', group('bad', 'role: node, zones: [z]'))}`,
  )

  expect(replaced.code, replaced.err).toBe(0)
  const [{ cluster: stored, groups }] = JSON.parse((await run('get cluster one -o json')).out)
  expect([stored.spec.podSecurity, ...groups.map(({ metadata }) => metadata.name)]).toEqual([
    'restricted',
    'boss',
    'more',
  ])
  expect(twice.code).toBe(2)
  expect(wrong.err).toMatch(/bad\.yaml:4:\d+: /)
})

test('a list of hosts needs no cloud, and takes the words of groups for roles', async () => {
  const hosts =
    '  hosts:\n  - {name: a, address: 192.0.2.1, role: control-plane}\n  - {name: b, address: 192.0.2.2, role: worker}\n'

  const { out } = await run(`create -f ${write('x.yaml', cluster(hosts))} --dry-run -o json`)

  expect(JSON.parse(out)[0].cluster.spec).toMatchObject({
    cloud: 'hosts',
    hosts: [{ role: 'master' }, { role: 'node' }],
  })
  for (const printed of [out, (await run('create -f x.yaml --dry-run')).out])
    expect((await run(`create -f ${write('again.yaml', printed)} --dry-run -o json`)).out).toBe(out)
})

test('whatever `get -o yaml` prints, `replace -f` accepts and changes nothing', async () => {
  const unchanged = fc.asyncProperty(
    soundDeclaration,
    fc.string({ unit: 'grapheme' }),
    async (declaration, text) => {
      cli.remove()
      cli = testCli()
      const { metadata, spec } = declaration.cluster
      const cloudLabels = { '<<': text, note: text }
      const file = write(
        'x.yaml',
        writeDeclaration({
          ...declaration,
          cluster: { ...declaration.cluster, spec: { ...spec, cloudLabels } },
        }),
      )
      expect(await run(`create -f ${file}`)).toMatchObject({ code: 0 })
      for (const what of [`cluster ${metadata.name}`, 'clusters', 'ig']) {
        write('shown.yaml', (await run(`get ${what} -o yaml`)).out)
        const before = cli.snapshot()

        expect(await run('replace -f shown.yaml')).toMatchObject({ code: 0 })

        expect(cli.snapshot()).toEqual(before)
      }
    },
  )
  await fc.assert(unchanged, { numRuns: 8 })
})

test('only --name renames the cluster of another tool', async () => {
  const words = [
    'create',
    '--dry-run',
    '-f',
    write('x.yaml', 'kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\nname: dev\n'),
  ]

  expect((await cli.run(words, { env: { HOLDFAST_CLUSTER: 'prod' } })).code).toBe(2)
  expect((await cli.run([...words, '--name=prod'])).out).toContain('name: prod')
})

test('hundreds of hosts can share an anchor', async () => {
  const hosts = Array.from(
    { length: 200 },
    (_, at) => `  - {<<: *all, name: h${at}, address: h${at}, role: node}\n`,
  )

  const { code, err } = await dryRun(
    cluster(`  hosts:\n  - &all {name: a, address: a, role: master, user: admin}\n${hosts.join('')}`),
  )

  expect(code, err).toBe(0)
})

test.each(['cluster one -o json', 'clusters -o yaml', 'ig -o json'])(
  "an edited `get %s` does not revert someone else's change",
  async (what) => {
    await run(`create -f ${write('x.yaml', `${clean}---\n${group('pool')}`)}`)
    const edited = async (size: number): Promise<string> =>
      (await run(`get ${what}`)).out.replace(/(role"?: "?node.*?size"?: )\d+/s, `$1${size}`)
    write('mine.yaml', await edited(2))
    expect(await run(`replace -f ${write('theirs.yaml', await edited(9))}`)).toMatchObject({ code: 0 })

    const stale = await run('replace -f mine.yaml')

    expect(stale.code).toBe(4)
    expect(JSON.parse((await run('get ig pool -o json')).out)[0].spec.size).toBe(9)
    expect(await run(`replace -f ${write('mine.yaml', await edited(2))}`)).toMatchObject({ code: 0 })
  },
)
