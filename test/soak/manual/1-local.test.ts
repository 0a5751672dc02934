import { cpSync, mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import type { Backup } from '../../../src/library/index.ts'
import { ensure, targetOf } from '../../e2e/support/client.ts'
import { askJson, mustRun } from '../../e2e/support/holdfast.ts'
import { mustKubectl } from '../../e2e/support/kubectl.ts'
import { loseQuorum } from '../../e2e/support/lost-quorum.ts'
import { masterOf } from '../../e2e/support/machines.ts'
import { base, clusterName, homeFolder, kubeconfigFile } from '../../e2e/support/place.ts'
import { probeArchive } from '../../e2e/support/probe.ts'
import { mustBeWell } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { type Block, blocksOf, guides } from './blocks.ts'
import { follow, paste } from './paste.ts'

/** The tutorial starts a cluster, the other guides use it, and the tutorial's last block deletes it. */
const tutorial = blocksOf('tutorial')
/** Empty, because a reader has only the executable. */
const cwd = join(base, 'reader')
const copiedBackups = join(base, 'backups')
const terminal = { cwd, env: { HOLDFAST_HOME: homeFolder, KUBECONFIG: kubeconfigFile } }

beforeAll(() => {
  mkdirSync(cwd)
})

const renamed = (text: string): string => text.replaceAll(/\b(tutorial|try)\b/g, clusterName)

const forTestHost = (commands: string): string =>
  renamed(commands)
    // Test machines have no egress.
    .replace(/holdfast up .*/, '$& --egress none')
    // On a busy host, a drill may miss its limits for time. Its output shows whether it healed.
    .replace(/holdfast drill (run|kill-master) .*/, '$& || [ $? = 1 ]')
    // 3 and 5 are verdicts, as for the single replica of metrics-server.
    .replace(/^holdfast inspect( --exec| --from .*)?$/m, '$& || [[ $? = [35] ]]')

/** A line without what differs from run to run. */
const shapeOf = (line: string): string =>
  line
    .replace(/(Passed: h|H)ealed without losing an acknowledged write.*/, 'healed')
    .replaceAll(/\b(master-[a-c]|nodes)-[a-z0-9]{5}\b/g, (name) => name.slice(0, 5))
    .replace(/\bpvc-\S+/, 'pvc')
    .replace(/zone [a-c]/, 'zone')
    .replace(/writes lost +0 /, 'no writes lost ')
    .replaceAll(/\b\d[\d.]* ?(ms|s|min|m\d+s|m)\b/g, 'TIME')
    .replaceAll(/\d[\d.]*/g, 'N')
    .replaceAll(/\s+/g, ' ')
    .trim()

/** The shown lines that the output does not have, in this order. */
function missingFrom(output: string, shown: readonly string[]): string[] {
  const printed = output.split('\n').map(shapeOf)
  let next = 0
  return shown.filter((line) => {
    const found = printed.indexOf(shapeOf(line), next)
    if (found >= 0) next = found + 1
    return found < 0
  })
}

async function followTutorial(blocks: readonly Block[]): Promise<void> {
  const separator = '--- end of step ---'
  const script = blocks.map(({ commands }) => `${forTestHost(commands)}echo '${separator}'\n`).join('')

  const outputs = (await paste(script, terminal)).split(separator)

  expect(blocks.flatMap(({ shown }, index) => missingFrom(outputs[index] ?? '', shown.map(renamed)))).toEqual(
    [],
  )
}

test('the commands of the tutorial work in one shell, and print what it shows', async () => {
  expect(tutorial.filter(({ shown }) => shown.length > 0).length).toBeGreaterThan(10)

  await followTutorial(tutorial.slice(0, -1))
}, 1_260_000)

const backupOfMain = async (): Promise<string> =>
  (await askJson<Backup[]>(['backup', 'list', clusterName])).find(({ etcd }) => etcd === 'main')?.id ?? ''

/** What stands for each of the guides' examples. */
const examples: Record<string, () => string | Promise<string>> = {
  'master-b-x7k2p': async () => (await masterOf('b')).id,
  'main-20261217t193005z': backupOfMain,
  'my-app.tar': probeArchive,
  '/mnt/backups': () => copiedBackups,
  '14:05': () => 'latest',
  NAME: () => 'guard',
}

async function adapt(commands: string): Promise<string> {
  let adapted = forTestHost(commands)
  for (const [example, real] of Object.entries(examples))
    if (adapted.includes(example)) adapted = adapted.replaceAll(example, await real())
  return adapted
}

const addWebhook = () =>
  ensure(targetOf(clusterName), '/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations', {
    metadata: { name: 'guard' },
  })

async function overwriteSecret(): Promise<void> {
  await mustKubectl(['create', 'namespace', 'shop'])
  await mustKubectl(['-n', 'shop', 'create', 'secret', 'generic', 'db', '--from-literal=password=right'])
  await mustRun(['backup', 'create', clusterName])
  await mustKubectl(['-n', 'shop', 'patch', 'secret', 'db', '-p', '{"stringData": {"password": "wrong"}}'])
}

async function loseTwoMasters(): Promise<void> {
  await loseQuorum(targetOf(clusterName))
  await eventually('only a recovery helps', 120_000, async () => {
    const { etcds } = await askJson<{ etcds: { etcd: string; decision: string }[] }>(['recover', clusterName])
    expect(etcds.find(({ etcd }) => etcd === 'main')?.decision).toBe('rebuild')
  })
}

async function loseCluster(): Promise<void> {
  await mustRun(['delete', 'cluster', clusterName, '--yes'])
  cpSync(join(homeFolder, 'backups'), copiedBackups, { recursive: true })
}

const before = {
  runbook: { 'A webhook, policy or quota blocks Holdfast': addWebhook },
  deleted: { 'Restore deleted resources': overwriteSecret },
  backups: { 'Recover from quorum loss': loseTwoMasters, 'Restore a lost cluster': loseCluster },
}

/** An exit code does not tell these. */
const printed = { inspect: /survives the loss of/, monitoring: /ealed without losing/, deleted: /secret\/db/ }

test.each(guides.local)(
  'the commands of %s.md work',
  async (guide) => {
    // Commands that take the kubeconfig's current context must reach this cluster, and no other.
    expect(readFileSync(kubeconfigFile, 'utf8')).toContain(`current-context: holdfast-${clusterName}`)
    await mustBeWell()

    const output = await follow(guide, { terminal: () => terminal, adapt, before: before[guide] })

    expect(output).toMatch(printed[guide] ?? /\w/)
  },
  900_000,
)

test('the restored cluster has the Secret that was brought back', async () => {
  const password = await mustRun([
    'kubectl',
    '-n',
    'shop',
    'get',
    'secret',
    'db',
    '-o',
    'jsonpath={.data.password}',
  ])

  expect(atob(password)).toBe('right')
})

test('the tutorial cleans up', () => followTutorial(tutorial.slice(-1)))
