import { execFileSync } from 'node:child_process'
import {
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import {
  addWorktree,
  freezeHead,
  inputsIn,
  readFreeze,
  removeWorktrees,
} from '../../scripts/soak/checkout.ts'
import { inputsOf } from '../../scripts/soak/inputs.ts'
import { areas, mostLanesOf } from '../areas.ts'

const one = 'test/soak/a/one.test.ts'
const manual = 'test/soak/manual/guides.test.ts'
const inputs = {
  'src/unrelated.ts': '',
  'assets/keys.asc': '',
  'package-lock.json': '',
  'scripts/release.ts': '',
  'test/e2e/support/setup.ts': '',
  [one]: "import { b } from '../b/support.ts'\n// See 'docs/local.md'.",
  'test/soak/a/module/go.mod': '',
  'test/soak/b/support.ts': "import '../../mutations.ts'",
  'test/soak/b/shop.yaml': '',
  'test/mutations.ts': '',
}
const project = {
  ...inputs,
  [manual]: "read(join(project, 'docs', guide))",
  '.gitignore': 'node_modules',
  'docs/local.md': '',
  'docs/contributing/development.md': '',
  'scripts/reference/soak-results.ts': '',
  'scripts/soak/ledger.ts': '',
  'test/core/testdata/case.txt': '',
  'test/soak/a/two.test.ts': '',
  'test/soak/freeze.json': '{}',
  'test/soak/ledger.json': '{}',
}
const inputsFor = (path: string): string[] => inputsOf(path, Object.keys(project), (name) => project[name])

function write(root: string, files: Record<string, string>): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text)
  }
}

const git = (cwd: string, line: string): string =>
  execFileSync(
    'git',
    `-c user.name=Test -c user.email=test@example.com -c commit.gpgsign=false ${line}`.split(' '),
    { cwd, encoding: 'utf8' },
  )

const newFolder = (prefix: string): string => realpathSync(mkdtempSync(join(tmpdir(), prefix)))

function repository(): string {
  const root = newFolder('checkout-')
  write(root, { ...project, 'node_modules/package/index.js': '' })
  for (const line of ['init --quiet', 'add .', 'commit --quiet -m All']) git(root, line)
  return root
}

test('every area has files, and every soak file has one area', () => {
  const cwd = join(import.meta.dirname, '../..')
  const files = Object.values(areas).map((patterns) => globSync(patterns, { cwd }))

  expect(files).not.toContainEqual([])
  expect(
    files
      .flat()
      .filter((path) => path.startsWith('test/soak/'))
      .sort(),
  ).toEqual(globSync('test/soak/**/*.test.ts', { cwd }).sort())
})

test.each([
  ['judges speed', 1, /inTime\(|toBeLessThan\([^)]* \* slack|longestGapMs\)\.toBeLessThan/],
  ['counts failed requests', 2, /watchForOutage\(|testHostsOf\(|failures: \[\]|\.failed\)\.toBe(\(0|Less)/],
])('a file that %s allows at most %i lanes', (_, lanes, sign) => {
  const cwd = join(import.meta.dirname, '../..')
  const paths = globSync('test/soak/**/*.test.ts', { cwd })

  const found = paths.filter((path) => sign.test(readFileSync(join(cwd, path), 'utf8')))

  expect(found).not.toEqual([])
  expect(found.filter((path) => mostLanesOf(path) > lanes)).toEqual([])
})

test('a test depends on the product and its support files, but not on other tests or the ledger', () => {
  expect(inputsFor(one)).toEqual(Object.keys(inputs).sort())
})

test('a test that reads guides depends on them', () => {
  expect(inputsFor(manual).filter((path) => path.startsWith('docs/'))).toEqual(['docs/local.md'])
})

test.each<[string, (root: string) => void]>([
  ['an edit', (root) => write(root, { 'src/unrelated.ts': 'edited' })],
  ['a new file', (root) => write(root, { 'src/new/file.ts': '' })],
  ['an edit of the packaged start script', (root) => write(root, { 'scripts/start-bundle.js': 'edited' })],
  ["an edit of the compiler's settings", (root) => write(root, { 'tsconfig.package.json': '{}' })],
  ['a removal', (root) => git(root, 'rm --quiet src/unrelated.ts')],
])('%s changes the hash, and committing it does not', (_, change) => {
  const root = repository()
  const before = inputsIn(root)(one)
  write(root, { 'test/soak/ledger.json': '{ }', 'docs/local.md': 'edited' })
  expect(inputsIn(root)(one)).toEqual({ inputHash: before.inputHash, sourceHash: before.sourceHash })

  change(root)

  const { inputHash, sourceHash, uncommitted } = inputsIn(root)(one)
  expect(inputHash).not.toBe(before.inputHash)
  expect(sourceHash).not.toBe(before.sourceHash)
  expect(uncommitted).toBe(true)
  for (const line of ['add .', 'commit --quiet -m Change']) git(root, line)
  expect(inputsIn(root)(one)).toEqual({ inputHash, sourceHash })
})

test('a new freeze makes a file due again, but naming the areas of a fix does not', () => {
  const root = repository()
  const hashWith = (freeze: object): string => {
    write(root, { 'test/soak/freeze.json': JSON.stringify(freeze) })
    return inputsIn(root)(one).inputHash
  }
  const before = hashWith({ commit: 'first' })

  expect(hashWith({ commit: 'first', fixedAreas: ['a'] })).toBe(before)
  expect(hashWith({ commit: 'second' })).not.toBe(before)
})

test('a fix to a test is no change of the source', () => {
  const root = repository()
  const before = inputsIn(root)(one)

  write(root, { 'test/e2e/support/setup.ts': 'edited', 'test/soak/freeze.json': '{ }' })

  expect(inputsIn(root)(one).sourceHash).toBe(before.sourceHash)
})

test.runIf(process.platform === 'linux')(
  'a worktree has HEAD and the packages, and only those of running soaks stay',
  () => {
    const root = repository()
    write(root, { 'src/unrelated.ts': 'edited' })
    const unusedPid = 2 ** 22 + 1
    const [own, killed, cleaned, running] = [process.pid, unusedPid, unusedPid, process.ppid].map((pid) =>
      join(newFolder(`holdfast-test-${pid}-soak-`), 'holdfast'),
    )
    for (const folder of [own, killed, cleaned, running]) addWorktree(root, folder)
    expect(readFileSync(join(own, 'src/unrelated.ts'), 'utf8')).toBe('')
    expect(existsSync(join(own, 'node_modules/package/index.js'))).toBe(true)
    rmSync(cleaned, { recursive: true })

    removeWorktrees(root)

    expect(git(root, 'worktree list --porcelain').match(/(?<=^worktree ).*/gm)).toEqual([root, running])
    expect([own, killed].filter(existsSync)).toEqual([])
  },
)

test('a freeze names HEAD, and is refused while code is uncommitted', async () => {
  const root = repository()
  write(root, { 'src/unrelated.ts': 'changed' })

  await expect(freezeHead(root, '1.0.0')).rejects.toThrow('src/unrelated.ts')
  expect(readFreeze(root)).toEqual({})

  git(root, 'commit --quiet --all -m Change')
  await freezeHead(root, '1.0.0')

  expect(readFreeze(root)).toEqual({ version: '1.0.0', commit: git(root, 'rev-parse HEAD').slice(0, 12) })
})
