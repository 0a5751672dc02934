import { execFile } from 'node:child_process'
import { cpSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import { project } from './place.ts'

/** A user's environment: the machine's own Node and npm, and nothing that `npm test` or vitest added. */
export const userEnv: NodeJS.ProcessEnv = {
  ...Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^(npm_|NODE_ENV$|NODE$|VITEST|GIT_)/.test(name)),
  ),
  PATH: process.env['PATH']
    ?.split(delimiter)
    .filter((folder) => !folder.includes('node_modules'))
    .join(delimiter),
}

/** Runs a command that must succeed, as the user. */
export async function runIn(
  cwd: string,
  [program, ...words]: readonly [string, ...string[]],
  env: NodeJS.ProcessEnv = {},
): Promise<{ stdout: string; stderr: string }> {
  return promisify(execFile)(program, words, { cwd, env: { ...userEnv, ...env } }).catch((error) => {
    throw Object.assign(error, { message: `${error.message}${error.stdout ?? ''}` })
  })
}

const quietly = ['--no-audit', '--no-fund', '--prefer-offline']

/** Commits the project's files, as they are now, to a new repository in `folder`. @returns its URL. */
export async function gitUrl(folder: string): Promise<string> {
  const repository = join(folder, 'repository')
  const left = ['.git', 'node_modules', 'lib']
  for (const name of readdirSync(project).filter((one) => !left.includes(one)))
    cpSync(join(project, name), join(repository, name), { recursive: true })
  await runIn(repository, ['git', 'init', '--quiet'])
  await runIn(repository, ['git', 'add', '.'])
  const author = ['-c', 'user.name=test', '-c', 'user.email=test@example.com', '-c', 'commit.gpgsign=false']
  await runIn(repository, ['git', ...author, 'commit', '--quiet', '--message', 'All'])
  return `git+file://${repository}`
}

/** @returns the archive that `npm pack` writes to `folder`, of the project or of a git URL. */
export async function pack(folder: string, what = project): Promise<string> {
  const { stdout } = await runIn(folder, ['npm', 'pack', '--silent', what])
  return join(folder, stdout.trim())
}

/** Makes `app` a project that depends on Holdfast. @returns its command. */
export async function installInApp(app: string, what: string): Promise<string> {
  mkdirSync(app, { recursive: true })
  writeFileSync(join(app, 'package.json'), '{ "private": true, "type": "module" }')
  await runIn(app, ['npm', 'install', ...quietly, what])
  return join(app, 'node_modules/.bin/holdfast')
}

/** @returns its command. */
export async function installGlobally(prefix: string, what: string): Promise<string> {
  await runIn('/', ['npm', 'install', '--global', '--prefix', prefix, ...quietly, what])
  return join(prefix, 'bin/holdfast')
}

/** Gives `folder` some of the project's packages, which saves installing them. */
export function borrow(folder: string, ...packages: string[]): void {
  for (const name of packages)
    symlinkSync(join(project, 'node_modules', name), join(folder, 'node_modules', name))
}
