import { globSync, readFileSync } from 'node:fs'
import { dirname, join, normalize } from 'node:path'
import { expect, test } from 'vitest'
import { limitedActions, maintenanceActions, ruledActions } from '../../../src/agent/actions/table.ts'

/*
 * Follows the references from what the agents run by themselves, one top-level declaration at a time. It stops at one
 * that asks the gate or has an `@action` tag. Whatever else it reaches must not disrupt anything.
 */

const root = join(import.meta.dirname, '../../..')

const disruptions = [
  /(systemctl|ctr\()[^\n]*'(restart|try-restart|stop|kill|reboot|poweroff|disable|rm)'|'(umount|kill|pkill)', \[/,
  /\b(process\.kill|rm|rmSync|rmdir|unlink|rename|truncate|copyFile|writeFile|writeFileSync)\(/,
  /\b(writeDurably|writeIfChanged|runInTransientUnit|putIfUnchanged)\(/,
  /command\('nft', \['-f'|'-batch'|'delete?',|\/eviction|shutdown sessions/,
  /(\bapi|[cC]lient|\betcd|\bstore|\(\)\))\s*\.(delete|patch|replace)[(<]/,
  /\.(memberRemove|memberAdd|memberPromote|moveLeader|defragment|compact|disarm|terminate|restart)\(/,
  /\bswitchPower\(/,
]

const roots = [
  'src/control-plane/kubeadm/agent/resident.ts runResident',
  'src/control-plane/kubeadm/agent/workloads.ts runHostWorkloads',
  'src/agent/seats/main.ts start',
  'src/agent/workloads/run.ts runWorkloads',
]

/** Each cloud adds its own parts to the agent. */
const cloudAgents = ['src/clouds/local/agent-main.ts', 'src/clouds/aws/agent/main.ts']

interface Declaration {
  text: string
  code: string
  references: string[]
}

function importsIn(path: string, source: string): Map<string, string> {
  const imports = new Map<string, string>()
  for (const [, names, from] of source.matchAll(/^import \{([^}]*)\} from '(\.[^']+)'/gm))
    for (const [, name, alias] of names.matchAll(/(?:^|,)\s*(\w+)(?: as (\w+))?\s*(?=,|$)/g))
      imports.set(alias ?? name, `${normalize(join(dirname(path), from))} ${name}`)
  return imports
}

function declarationsIn(path: string, source: string): [string, Declaration][] {
  const imports = importsIn(path, source)
  const start =
    /^(?:\/\*\*(?:(?!\*\/)[\s\S])*\*\/\n)?(?:export )?(?:(?:async )?function\*?|const|let|class|interface|type|(?=runAgent\()) ?(\w+)/gm
  const starts = [...source.matchAll(start)]
  return starts.map(({ 1: name, index }, at) => {
    const text = source.slice(index, starts[at + 1]?.index)
    const code = text.replaceAll(/\/\*\*[\s\S]*?\*\/|(^|\s)\/\/ .*$/gm, '')
    const words = new Set(code.replaceAll(/'[^'\n]*'/g, '').match(/(?<![\w$]|[^.]\.)[A-Za-z_$][\w$]*/g))
    const references = [...words].map((word) => imports.get(word) ?? `${path} ${word}`)
    return [`${path} ${name}`, { text, code, references }]
  })
}

/** These layers only offer files, processes and stores. What matters is who uses them. */
const sources = globSync('src/**/*.ts', { cwd: root })
  .filter((path) => !/^src\/(base|state)\//.test(path))
  .map((path) => [path, readFileSync(join(root, path), 'utf8')] as const)

const gated = (text: string): string[] =>
  [...text.matchAll(/\b(?:gate\s*\.attempt|\.permits)\(\s*'([a-z-]+)'/g)].map(([, name]) => name)
const tagged = (text: string): string[] => [...text.matchAll(/@action ([a-z-]+)/g)].map(([, name]) => name)

/** Each disruption, after the references that lead to it. */
function unlistedDisruptions(files: readonly (readonly [string, string])[]): string[] {
  const all = new Map(files.flatMap(([path, source]) => declarationsIn(path, source)))
  const entries = [...roots, ...cloudAgents.map((path) => `${path} runAgent`)]
  expect(entries.filter((name) => !all.has(name))).toEqual([])
  const routes = new Map(entries.map((name) => [name, name.split(' ')[1]]))
  const found: string[] = []
  for (const [name, route] of routes) {
    const { text, code, references } = all.get(name)
    if (gated(code).length + tagged(text).length > 0) continue
    if (disruptions.some((pattern) => pattern.test(code))) found.push(`${route} (${name.split(' ')[0]})`)
    // `runAgent` also dispatches the tasks, which run for an operator.
    for (const next of references.filter((one) => all.has(one) && !one.endsWith(' runAgent')))
      if (!routes.has(next)) routes.set(next, `${route} → ${next.split(' ')[1]}`)
  }
  return found
}

test('agents disrupt nothing outside the table of actions', () => {
  expect(unlistedDisruptions(sources)).toEqual([])
})

test('a loop that restarts something on its own is found', () => {
  const loop = "['redirect', 15_000, keepRedirect],"
  const changed = sources.map(([path, source]) =>
    source.includes(loop)
      ? [
          path,
          `import { restartApiserver } from './master/static-pods.ts'\n${source.replace(loop, "['new', 1, restartApiserver],")}`,
        ]
      : [path, source],
  )

  expect(unlistedDisruptions(changed)).toEqual([expect.stringContaining('listLoops → restartApiserver')])
})

test('the table lists exactly the actions that the code has', () => {
  const named = (find: (text: string) => string[]) =>
    [...new Set(sources.flatMap(([, text]) => find(text)))].sort()

  expect(named(gated)).toEqual(Object.keys({ ...limitedActions, ...ruledActions }).sort())
  // A tag also marks code that only runs after the gate has permitted its action.
  expect(named(tagged).filter((name) => !named(gated).includes(name))).toEqual(
    Object.keys(maintenanceActions).sort(),
  )
})
