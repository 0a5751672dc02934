import { readdirSync, readFileSync, realpathSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { describe, expect, test } from 'vitest'

/** Rules for the sources that no linter checks. docs/development.md lists them. */
const root = join(import.meta.dirname, '..')
const files = filesBelow('src')

interface SourceFile {
  /** From the project's folder. */
  path: string
  text: string
  /** Of our own files, from the project's folder; types count too. */
  imports: string[]
  packages: string[]
}

function filesBelow(folder: string): SourceFile[] {
  return readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => /\.tsx?$/.test(name))
    .sort()
    .map((name) => {
      const path = join(folder, name)
      const text = readFileSync(join(root, path), 'utf8')
      const wanted = [...text.matchAll(/(?:from|import\()\s*'([^']+)'|^import '([^']+)'/gm)].map(
        (match) => match[1] ?? match[2] ?? '',
      )
      return {
        path,
        text,
        imports: wanted
          .filter((name) => name.startsWith('.'))
          .map((name) => relative(root, resolve(root, dirname(path), name))),
        packages: wanted.filter((name) => !name.startsWith('.')),
      }
    })
}

const withoutComments = (text: string): string =>
  text.replaceAll(/\/\*[\s\S]*?\*\//g, '').replaceAll(/(^|\s)\/\/.*$/gm, '$1')

/** Also removes string literals. */
const code = (text: string): string => withoutComments(text).replaceAll(/'(?:[^'\\\n]|\\.)*'/g, "''")

const below = (...folders: string[]) =>
  files.filter(({ path }) => folders.some((folder) => path.startsWith(`src/${folder}/`)))

/** The files that match, so that a failure lists all of them. */
const those = (some: readonly SourceFile[], is: (file: SourceFile) => boolean): string[] =>
  some.filter(is).map(({ path }) => path)

describe('the core is pure', () => {
  test('quorum, plan and repair import nothing of Node and no package', () => {
    expect(those(below('quorum', 'plan', 'repair'), ({ packages }) => packages.length > 0)).toEqual([])
  })

  test('quorum, plan and repair look at no clock and throw no dice', () => {
    const impure = /\bDate\b|\bperformance\b|Math\.random|\bcrypto\b|\bsetTimeout\b|\bprocess\b/
    expect(those(below('quorum', 'plan', 'repair'), ({ text }) => impure.test(code(text)))).toEqual([])
  })

  test('quorum, plan and repair import only what is pure too', () => {
    const pure =
      /^src\/(quorum|plan|repair|spec)\/|^src\/common\/(errors|constants)\.ts$|^src\/clouds\/cloud\.ts$/
    expect(
      those(below('quorum', 'plan', 'repair'), ({ imports }) => imports.some((path) => !pure.test(path))),
    ).toEqual([])
  })
})

describe('who may do what', () => {
  test('only the command line, and processes of their own, print or exit', () => {
    const own = [
      'src/agent/program.ts',
      'src/agent/certificates/certificate-process.ts',
      'src/clouds/aws/tunnel.ts',
      'src/clouds/local/main.ts',
      'src/features/fleet/loop/main.ts',
    ]
    const prints = /\bconsole\.|process\.(stdout|stderr|exit\b|exitCode)/
    const others = files.filter(({ path }) => !path.startsWith('src/cli/') && !own.includes(path))
    expect(those(others, ({ text }) => prints.test(code(text)))).toEqual([])
  })

  test('the command line prints through its io alone', () => {
    const allowed = ['src/cli/main.ts', 'src/cli/io.ts']
    const prints = /\bconsole\.|process\.(stdout|stderr|exit\b)/
    const others = below('cli').filter(({ path }) => !allowed.includes(path))
    expect(those(others, ({ text }) => prints.test(code(text)))).toEqual([])
  })

  test('nothing imports the command line but itself', () => {
    const others = files.filter(({ path }) => !path.startsWith('src/cli/'))
    expect(those(others, ({ imports }) => imports.some((path) => path.startsWith('src/cli/')))).toEqual([])
  })

  test('only the command line imports operations', () => {
    const others = files.filter(({ path }) => !/^src\/(cli|operations|web)\//.test(path))
    expect(
      those(others, ({ imports }) => imports.some((path) => path.startsWith('src/operations/'))),
    ).toEqual([])
  })

  test('only clouds and declarations ask which cloud a cluster is on', () => {
    const others = files.filter(({ path }) => !/^src\/(clouds|spec)\//.test(path))
    const asks = /([=!]==|case) '(local|aws|hosts)'|cloud\.kind/
    expect(those(others, ({ text }) => asks.test(withoutComments(text)))).toEqual([])
  })

  test('HTTP requests go through one client', () => {
    // The probe runs on machines without our files. The local cloud's socket has its own time limits.
    const allowed = [
      'src/base/system/http.ts',
      'src/operations/components/probe.ts',
      'src/clouds/local/api/wire.ts',
    ]
    const sends =
      /import \{[^}]*\b(request|get)\b[^}]*\} from 'node:https?'|\bhttps?\.(request|get)\(|(?<![\w. ]) *fetch\(/
    expect(those(files, ({ text }) => sends.test(withoutComments(text))).sort()).toEqual(allowed.sort())
  })

  test('the agent knows no cloud: each has an entry point that passes its own side in', () => {
    const allowed = /^src\/clouds\/(cloud|surroundings)\.ts$/
    expect(
      those(below('agent'), ({ imports }) =>
        imports.some((path) => path.startsWith('src/clouds/') && !allowed.test(path)),
      ),
    ).toEqual([])
  })
})

describe('nothing goes in circles', () => {
  test('no files import each other, not even types', () => {
    const imports = new Map(files.map(({ path, imports }) => [path, imports]))
    expect(circlesIn(imports)).toEqual([])
  })

  test('no folders import each other; a folder and those in it count as one, except that clouds are separate', () => {
    const folderOf = (path: string): string => {
      const [, folder = '', cloud = ''] = path.split('/')
      return folder === 'clouds' && !cloud.endsWith('.ts') ? `clouds/${cloud}` : folder
    }
    const imports = new Map<string, string[]>()
    for (const { path, imports: wanted } of files) {
      const own = folderOf(path)
      const others = wanted.map(folderOf).filter((folder) => folder !== own)
      imports.set(own, [...(imports.get(own) ?? []), ...others])
    }
    expect(circlesIn(imports)).toEqual([])
  })
})

/** What is left after removing, again and again, whatever imports nothing that is left. */
function circlesIn(imports: ReadonlyMap<string, readonly string[]>): string[] {
  const left = new Set(imports.keys())
  for (let before = 0; before !== left.size; ) {
    before = left.size
    for (const one of left) if (!imports.get(one)?.some((other) => left.has(other))) left.delete(one)
  }
  // Those that only import a circle are not part of it.
  for (let before = 0; before !== left.size; ) {
    before = left.size
    for (const one of left) {
      if (![...left].some((other) => imports.get(other)?.includes(one))) left.delete(one)
    }
  }
  return [...left]
}

describe('dead code', () => {
  test('every file is reached from an entry point', () => {
    const agents = [
      'src/clouds/local/agent-main.ts',
      'src/clouds/aws/agent/main.ts',
      'src/control-plane/kubeadm/agent/main.ts',
      'src/features/drills/faults/main.ts',
      'src/features/fleet/loop/main.ts',
    ]
    const sent = ['src/operations/components/probe.ts']
    const own = ['src/clouds/local/main.ts', 'src/clouds/aws/tunnel.ts']
    const entries = [
      'src/cli/main.ts',
      'src/library/index.ts',
      'src/features/web/page/main.tsx',
      'src/clouds/aws/cdk.ts',
      ...own,
      ...sent,
      ...agents,
    ]
    const reached = new Set<string>()
    const visit = (path: string): void => {
      if (reached.has(path)) return
      reached.add(path)
      for (const next of files.find((file) => file.path === path)?.imports ?? []) visit(next)
    }
    for (const entry of entries) visit(entry)
    // What only scripts and the bench use is used too.
    for (const folder of ['scripts', 'bench']) {
      for (const { imports } of filesBelow(folder)) imports.forEach(visit)
    }
    expect(those(files, ({ path }) => !reached.has(path))).toEqual([])
  })

  test('every export is used; a use in a test does not count', () => {
    const uses = countWords([...files, ...filesBelow('scripts'), ...filesBelow('bench')])
    const unused = exported(/const|function|class|interface|type/).filter(
      ({ name }) => (uses.get(name) ?? 0) < 2,
    )
    // Users of the package import this one.
    expect(unused).toEqual([{ path: 'src/clouds/aws/cdk.ts', name: 'HoldfastCluster' }])
  })

  test('a value that only its own file uses is not exported', () => {
    const all = [...files, ...['test', 'scripts', 'bench'].flatMap(filesBelow)]
    const imported = new Set(all.flatMap(importedNames))
    expect(exported(/const|function|class/).filter(({ name }) => !imported.has(name))).toEqual([])
  })

  test('every file is in a folder', () => {
    expect(those(files, ({ path }) => dirname(path) === 'src')).toEqual([])
  })
})

test('Node comes from the lock file, with its checksum, and no package runs a script that could fetch more', () => {
  const read = (path: string) => readFileSync(join(root, path), 'utf8')
  const { packages } = JSON.parse(read('package-lock.json'))
  const installed = relative(root, dirname(dirname(realpathSync(join(root, 'node_modules/.bin/node')))))

  expect(packages[installed].integrity).toMatch(/^sha512-/)
  expect(packages[installed].hasInstallScript).toBeUndefined()
  expect(read('holdfast')).toMatch(/npm ci --ignore-scripts/)
})

/** The top-level exports of `src` with one of these keywords. */
function exported(keyword: RegExp): { path: string; name: string }[] {
  const declaration = new RegExp(`^export (?:async )?(?:${keyword.source})\\*? ([\\w$]+)`, 'gm')
  return files.flatMap(({ path, text }) =>
    [...text.matchAll(declaration)].map(([, name = '']) => ({ path, name })),
  )
}

function wordsOf(text: string): string[] {
  return text.match(/[A-Za-z_$][\w$]*/g) ?? []
}

function countWords(some: readonly SourceFile[]): Map<string, number> {
  const counts = new Map<string, number>()
  // Lines that are comments. A search for `/*` would also find globs in strings.
  for (const { text } of some) {
    for (const word of wordsOf(text.replaceAll(/^\s*(\/\/|\/?\*).*$/gm, '')))
      counts.set(word, (counts.get(word) ?? 0) + 1)
  }
  return counts
}

/** Every word of a file that it does not export itself. */
function importedNames({ text }: SourceFile): string[] {
  const own = new Set([...text.matchAll(/^export (?:async )?\w+\*? ([\w$]+)/gm)].map(([, name]) => name))
  return wordsOf(text).filter((word) => !own.has(word))
}
