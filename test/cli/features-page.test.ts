import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { HoldfastError } from '../../src/base/errors.ts'
import { silent } from '../../src/base/events.ts'
import { resolveHome } from '../../src/base/system/home.ts'
import type { CloudName } from '../../src/clouds/registry.ts'
import { openCluster, openOperation } from '../../src/operations/operation.ts'
import { withBalancer, withHostRoles, withMasters } from '../../src/spec/change.ts'
import { clusterWithDefaults } from '../../src/spec/defaults.ts'
import { healingOf, withHealing } from '../../src/spec/healing.ts'
import { API_VERSION, type Declaration } from '../../src/spec/types.ts'
import { writeCluster } from '../../src/spec/write.ts'
import { keys } from '../../src/state/store/keys.ts'
import { openMemoryStore } from '../../src/state/store/memory.ts'
import { declare } from '../operations/support.ts'
import { testCli } from './support.ts'

/** docs/supported.md says what the code does, as far as the code can tell without machines. */
type Kind = CloudName
const root = join(import.meta.dirname, '..', '..')
const columns: readonly Kind[] = ['local', 'aws', 'hosts', 'hosts']
const rows = readFileSync(join(root, 'docs/supported.md'), 'utf8')
  .split('\n')
  .map((line) => line.split('|').slice(1, -1))
  .filter((cells) => cells.length === columns.length + 1)
  .map((cells) => cells.map((cell) => cell.trim()))

const cli = testCli()
beforeAll(() => {
  vi.stubEnv('AWS_EC2_METADATA_DISABLED', 'true')
  vi.stubEnv('AWS_ENDPOINT_URL', 'http://127.0.0.1:9')
})
afterAll(() => {
  vi.unstubAllEnvs()
  cli.remove()
})

async function open(kind: Kind) {
  const operation = openOperation({
    home: resolveHome({ HOLDFAST_HOME: cli.home, HOLDFAST_CACHE: join(cli.cwd, 'cache') }),
    store: openMemoryStore(),
    report: silent,
    stop: new AbortController().signal,
    kubeconfig: { files: [] },
  })
  const { cluster } = kind === 'hosts' ? declarationOn(kind) : declare({ cloud: kind, zones: ['eu-west-1a'] })
  await operation.store.put(keys.clusterSpec('try'), writeCluster(cluster))
  return {
    cloud: await operation.cloud(kind),
    plane: await (await openCluster(operation, 'try')).controlPlane(),
  }
}

function sourcesOf(kind: Kind): string {
  const folder = join(root, 'src', kind === 'hosts' ? 'control-plane/kubeadm' : `clouds/${kind}`)
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts'))
    .map((name) => readFileSync(join(folder, name), 'utf8'))
    .join('')
}

/** Its machines run the whole agent, with seats. */
const hasAgent = (kind: Kind): boolean => /^runAgent\(/m.test(sourcesOf(kind))

const addonsOf = (kind: Kind): string[] =>
  (/^const addons = \[(.*)\]/m.exec(sourcesOf(kind))?.[1]?.split(', ') ?? []).map((name) =>
    name.replace(/\(.*/, '').replace('nodeStorage', 'storage'),
  )

/** Nothing listens there. */
const hosts = [{ name: 'a', address: '127.0.0.9', port: 9, role: 'master' as const }]

const declarationOn = (kind: Kind): Declaration => ({
  cluster: clusterWithDefaults({
    apiVersion: API_VERSION,
    kind: 'Cluster',
    metadata: { name: 'try' },
    spec: { cloud: kind, ...(kind === 'hosts' ? { hosts } : {}) },
  }),
  groups: [],
})

const accepts = (change: (declaration: Declaration) => unknown) => (kind: Kind) => {
  try {
    change(declarationOn(kind))
    return true
  } catch (error) {
    if (error instanceof HoldfastError) return false
    throw error
  }
}

const hasEvents = async (kind: Kind) => (await open(kind)).plane.etcdNames.includes('events')

const heals = (kind: Kind): boolean =>
  hasAgent(kind) || healingOf(withHealing(declarationOn(kind).cluster).spec)?.isEnabled === true

const features: Record<string, (kind: Kind) => boolean | Promise<boolean>> = {
  'Failed machines are replaced automatically': heals,
  'Corrupt etcd members are repaired automatically': heals,
  '`scale`': accepts((declaration) => withMasters(declaration, 3)),
  '`host`': accepts((declaration) => withHostRoles(declaration, { masters: ['a'] })),
  'Configurable API load balancer': accepts((declaration) => withBalancer(declaration, { kind: 'per-node' })),
  '`drill kill-master --lose-volumes`': heals,
  'Separate etcd cluster for events': hasEvents,
  'Loaded images are available on new machines': async (kind) =>
    (await open(kind)).cloud.imagesFolder !== undefined,
  ...Object.fromEntries(
    columns
      .flatMap(addonsOf)
      .map((name) => [`Add-on \`${name}\``, (kind: Kind) => addonsOf(kind).includes(name)]),
  ),
}

test.each(Object.entries(features))('%s', async (feature, works) => {
  const [, ...cells] = rows.find(([name]) => name === feature) ?? []
  const expected = await Promise.all(columns.map(async (kind) => ((await works(kind)) ? 'yes' : 'no')))

  expect(cells.map((cell) => cell.split(',')[0])).toEqual(expected)
})

test('every add-on on the page exists', () => {
  const listed = rows.flatMap(([name = '']) => /^Add-on `(\w+)`/.exec(name)?.[1] ?? [])

  expect(listed).toEqual([...new Set(columns.flatMap(addonsOf))])
})

test('the flags of kops are accepted or refused as docs/reference/kops.md says', async () => {
  const page = readFileSync(join(root, 'docs/reference/kops.md'), 'utf8')
  const claims = [...page.matchAll(/^\| (`--.*`) \| (accepted|refused)/gm)].flatMap(([, flags = '', claim]) =>
    (flags.match(/--[a-z-]+/g) ?? []).map((flag) => ({ flag, claim })),
  )
  expect(claims.length).toBeGreaterThan(20)

  for (const { flag, claim } of claims) {
    const { err } = await cli.run(['create', 'cluster', 'try', '--dry-run', flag, '1'])
    expect(/unknown option|is not supported/i.test(err) ? 'refused' : 'accepted', flag).toBe(claim)
  }
})
