import { globSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { bundleAgent } from '../../../src/assets/agent-bundle.ts'
import { borrow, gitUrl, installGlobally, installInApp, pack, runIn } from '../../e2e/support/installed.ts'
import { project } from '../../e2e/support/place.ts'

/** What takes no machines. The other files here run the demo and the library on real clusters. */
const folder = mkdtempSync(join(tmpdir(), `holdfast-test-${process.pid}-`))
const app = join(folder, 'app')
const prefix = join(folder, 'global')
afterAll(() => rmSync(folder, { recursive: true, force: true }))

const env = {
  HOLDFAST_HOME: join(folder, 'home'),
  HOLDFAST_CACHE: join(folder, 'cache'),
  KUBECONFIG: join(folder, 'kubeconfig'),
}
const examples = (page: string): string[] =>
  [...readFileSync(join(project, page), 'utf8').matchAll(/```ts\n([\s\S]*?)```/g)].map(
    ([, code = '']) => code,
  )

const ways = [
  {
    how: 'in a project from `npm pack`',
    above: app,
    install: async () => installInApp(app, await pack(folder)),
  },
  {
    how: 'globally from `npm pack`',
    above: join(prefix, 'lib'),
    install: async () => installGlobally(prefix, await pack(folder)),
  },
  {
    how: 'in a project from a git URL',
    above: join(folder, 'from-git'),
    install: async () => installInApp(join(folder, 'from-git'), await gitUrl(folder)),
  },
]

describe.each(ways)('installed $how', ({ above, install }) => {
  const installed = join(above, 'node_modules/holdfast')
  let command: string
  beforeAll(async () => {
    command = await install()
  })
  const holdfast = async (words: string): Promise<string> =>
    (await runIn('/', [command, ...words.split(' ')], env)).stdout

  test('its commands run on its own Node', async () => {
    expect(JSON.parse(await holdfast('version -o json')).node).toMatch(/^24\./)
    // The plan needs the agent, which is bundled from the package's own files.
    expect(await holdfast('create cluster try --masters 1')).toMatch(/declared/)
    expect(await holdfast('delete cluster try --yes')).toMatch(/Deleted/)
  })

  test('compiled code is used again, unless it is damaged or from another release', async () => {
    const expected = await holdfast('version')
    const [cache] = globSync(join(installed, 'node_modules/.cache/holdfast/*/holdfast-version'))
    const isWrittenAgain = async () => {
      const before = statSync(cache).ino
      expect(await holdfast('version')).toBe(expected)
      return statSync(cache).ino !== before
    }
    expect(await isWrittenAgain()).toBe(false)

    writeFileSync(cache, readFileSync(cache).fill(0, 100_000, 200_000))
    expect(await isWrittenAgain()).toBe(true)

    // V8 itself compares only the length of the source.
    const bundle = join(installed, 'lib/cli/start.cjs')
    writeFileSync(bundle, readFileSync(bundle, 'utf8').replace("'use strict'", '"use strict"'))
    expect(await isWrittenAgain()).toBe(true)
  })

  test('it has all assets', () => {
    const assets = (root: string) => readdirSync(join(root, 'assets'), { recursive: true }).sort()

    expect(assets(installed)).toEqual(assets(project))
  })

  test('a CDK app makes a stack with the agent that the command line uploads', async () => {
    borrow(above, 'aws-cdk-lib', 'constructs')
    const [example = ''] = examples('docs/aws.md')
    writeFileSync(join(above, 'stack.mjs'), example)

    await runIn(above, ['node', 'stack.mjs'], { CDK_OUTDIR: 'out' })

    const agent = await bundleAgent(join(installed, 'lib/clouds/aws/agent/main.js'), env.HOLDFAST_CACHE)
    const template = readFileSync(join(above, 'out/Kubernetes.template.json'), 'utf8')
    expect(template.match(/\b[\da-f]{64}\b/g)).toContain(agent.sha256)
  })
})

test('what runs on the user’s Node uses nothing that Node 20 lacks', () => {
  const lib = join(app, 'node_modules/holdfast/lib')
  const files = ['cdk/cdk.cjs', 'base/errors.js', ...globSync('library/*.js', { cwd: lib })]
  const newer = /(Map|Object)\.groupBy|Promise\.(withResolvers|try)|Array\.fromAsync|RegExp\.escape/g

  expect(files.flatMap((file) => readFileSync(join(lib, file), 'utf8').match(newer) ?? [])).toEqual([])
})

describe('the library', () => {
  test('its examples compile, and a wrong option does not', async () => {
    borrow(app, '@types', 'undici-types')
    const wrong = `import { openCluster } from 'holdfast'\n// @ts-expect-error\nopenCluster('a').up({ masters: 'three' })`
    const files = [...examples('docs/reference/library.md'), wrong].map((code, index) => {
      writeFileSync(join(app, `${index}.ts`), code)
      return `${index}.ts`
    })
    const settings = ['--noEmit', '--strict', '--module', 'nodenext', '--types', 'node']

    const { stdout } = await runIn(app, [
      process.execPath,
      join(project, 'node_modules/.bin/tsc'),
      ...settings,
      ...files,
    ])

    expect([files.length, stdout]).toEqual([3, ''])
  })

  test('on the user’s Node it prints nothing, handles no signal and leaves nothing open', async () => {
    const script = `
      import { HoldfastError, openCluster } from 'holdfast'
      // Node opens these two when they are first used.
      const own = [process.stdout, process.stderr].map(() => 'PipeWrap')
      const error = await openCluster('none').machines().catch((error) => error)
      await new Promise((resolve) => setTimeout(resolve))
      const handled = process.eventNames().filter((name) => String(name).startsWith('SIG'))
      const open = process.getActiveResourcesInfo().filter((kind) => kind !== 'Timeout').slice(own.length)
      console.log(JSON.stringify([error instanceof HoldfastError, error.code, handled, open]))`

    const said = await runIn(app, ['node', '--input-type=module', '--eval', script], env)

    expect(said).toEqual({ stdout: '[true,"cluster-not-found",[],[]]\n', stderr: '' })
  })
})
