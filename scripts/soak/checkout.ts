/** What the soak reads from a checkout, and writes to it. */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, globSync, mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { sha256Of } from '../../src/base/digest.ts'
import { messageOf } from '../../src/base/errors.ts'
import { writeDurably } from '../../src/base/system/files.ts'
import { inheritOwner } from '../../src/base/system/owner.ts'
import type { Freeze } from './freeze.ts'
import { freezePath, inputsOf, isSource, ledgerPath } from './inputs.ts'
import { type Entry, type Ledger, merge, type SoakFile } from './ledger.ts'

/** Under sudo, the checkout belongs to another user, and git must not rewrite its index as root. */
const git = (root: string, ...words: string[]): string =>
  execFileSync('git', ['-c', `safe.directory=${root}`, '--no-optional-locks', ...words], {
    cwd: root,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'pipe'],
    maxBuffer: 2 ** 26,
  })

const gitList = (root: string, command: string, ...words: string[]): string[] =>
  git(root, command, '-z', ...words)
    .split('\0')
    .filter(Boolean)

export const headOf = (root: string): string => git(root, 'rev-parse', 'HEAD').slice(0, 12)

export const uncommittedPaths = (root: string, { withLedger = false } = {}): string[] =>
  gitList(root, 'status', '--porcelain', '--no-renames', '--untracked-files=all')
    .map((line) => line.slice('XY '.length))
    .filter((path) => withLedger || path !== ledgerPath)

type Inputs = Pick<Entry, 'inputHash' | 'uncommitted'> & { sourceHash: string }

/** Reads each file of the checkout at most once, so call it again to see later changes. */
export function inputsIn(root: string): (test: string) => Inputs {
  const changed = new Set(uncommittedPaths(root))
  const listed = gitList(root, 'ls-files', '--cached', '--others', '--exclude-standard')
  const paths = [...new Set([...listed, ...changed])]
  const read = cached((path) =>
    statSync(join(root, path), { throwIfNoEntry: false })?.isFile()
      ? readFileSync(join(root, path))
      : undefined,
  )
  const line = cached((path) => {
    const content = read(path)
    return content ? `${sha256Of(content)} ${path}\n` : ''
  })
  const hashOf = (files: readonly string[], salt = ''): string =>
    sha256Of(salt + files.map(line).join('')).slice(0, 16)
  // A new freeze makes every file due again. The list of fixes does not, or editing it would excuse a failure.
  const frozenAt = readFreeze(root)?.commit
  const sourceHash = hashOf(paths.filter(isSource).sort())
  return (test) => {
    const inputs = inputsOf(test, paths, (path) => read(path)?.toString() ?? '')
    return {
      ...(inputs.some((path) => changed.has(path)) && { uncommitted: true }),
      sourceHash,
      inputHash: hashOf(inputs, frozenAt),
    }
  }
}

function cached<T>(compute: (key: string) => T): (key: string) => T {
  const results = new Map<string, T>()
  return (key) => {
    if (!results.has(key)) results.set(key, compute(key))
    return results.get(key) as T
  }
}

/** A file may have to create a cluster, however many others share its area's time. */
const leastEstimateMinutes = 10
const sharing = /\b(sharedCluster|healingBed|outageBed)\(/

/** The files of all areas, in order, as that checkout defines them. */
export async function soakFiles(root: string): Promise<SoakFile[]> {
  const { areas, inOrder, minutesOf, mostLanesOf }: typeof import('../../test/areas.ts') = await import(
    pathToFileURL(join(root, 'test/areas.ts')).href
  )
  const inputs = inputsIn(root)
  return Object.entries(areas)
    .flatMap(([area, patterns]) => {
      const paths = globSync(patterns, { cwd: root }).sort(inOrder)
      const estimatedSeconds = 60 * Math.max(leastEstimateMinutes, minutesOf(area) / paths.length)
      return paths.map((path) => {
        const { sourceHash, inputHash } = inputs(path)
        return { path, area, estimatedSeconds, sourceHash, inputHash }
      })
    })
    .map((file, position) => ({
      ...file,
      position,
      mostLanes: mostLanesOf(file.path),
      sharesCluster: sharing.test(readFileSync(join(root, file.path), 'utf8')),
    }))
}

function readJson<T>(root: string, path: string): T | undefined {
  const file = join(root, path)
  try {
    return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as T) : undefined
  } catch (cause) {
    throw new Error(`Cannot read ${path}: ${messageOf(cause)}`, { cause })
  }
}

async function writeJson(root: string, path: string, value: object): Promise<void> {
  await writeDurably(join(root, path), `${JSON.stringify(value, null, 2)}\n`, 0o644)
  inheritOwner(join(root, path))
}

export const readLedger = (root: string): Ledger => readJson<Ledger>(root, ledgerPath) ?? {}

/** Reads the ledger again, because the developer may have pulled or switched branches meanwhile. */
export async function saveResults(root: string, results: Ledger): Promise<void> {
  const merged = merge(readLedger(root), results, (path) => path in results || existsSync(join(root, path)))
  await writeJson(root, ledgerPath, merged)
}

export const readFreeze = (root: string): Freeze | undefined => readJson<Freeze>(root, freezePath)

/** Records HEAD as the start of this version's complete pass. */
export async function freezeHead(root: string, version: string): Promise<Freeze> {
  const [changed] = uncommittedPaths(root)
  if (changed)
    throw new Error(`${changed} has uncommitted changes. Commit or discard them before the freeze.`)
  const freeze = { version, commit: headOf(root) }
  await writeJson(root, freezePath, freeze)
  return freeze
}

/** Checks out HEAD in `folder`, with the checkout's npm packages. */
export function addWorktree(root: string, folder: string): void {
  git(root, 'worktree', 'add', '--detach', folder, 'HEAD')
  const [from, to] = [join(root, 'node_modules'), join(folder, 'node_modules')]
  const packages = readdirSync(from).filter((name) => !/^\.(cache|vite)/.test(name))
  mkdirSync(to)
  // A symbolic link would dangle in the containers that mount the project. Hard links need the same file system.
  if (spawnSync('cp', ['-al', ...packages, to], { cwd: from }).status !== 0)
    execFileSync('cp', ['-a', '--remove-destination', ...packages, to], { cwd: from })
}

/** Removes the worktrees of this process, and of soaks that were killed. */
export function removeWorktrees(root: string): void {
  for (const line of git(root, 'worktree', 'list', '--porcelain').split('\n')) {
    const [, folder, pid] = /^worktree (.*\/holdfast-test-(\d+)-soak-\w+\/holdfast)$/.exec(line) ?? []
    if (folder && (Number(pid) === process.pid || !existsSync(`/proc/${pid}`)))
      git(root, 'worktree', 'remove', '--force', '--force', folder)
  }
}
