import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { resolveHome } from '../../src/base/system/home.ts'

const lockTimeoutMs = 15 * 60_000

/** A folder of the tests' cache. One process fills it while the others wait; an interrupted installation starts again. */
export function installed(name: string, install: (folder: string) => void): string {
  const folder = join(resolveHome(process.env).cache, 'tests', name)
  const mark = join(folder, 'installed')
  if (existsSync(mark)) return folder
  mkdirSync(dirname(folder), { recursive: true })
  // The same kind of lock as in `withHostLock`, which synchronous code cannot wait for.
  const lock = new DatabaseSync(`${folder}.lock`, { timeout: lockTimeoutMs })
  try {
    lock.exec('PRAGMA journal_mode = MEMORY; BEGIN IMMEDIATE')
    if (existsSync(mark)) return folder
    rmSync(folder, { recursive: true, force: true })
    mkdirSync(folder)
    install(folder)
    writeFileSync(mark, '')
    return folder
  } finally {
    lock.close()
  }
}

/** @returns the folder with their programs. */
export function pythonPackages(name: string, ...packages: string[]): string {
  const install = (folder: string) => {
    execFileSync('python3', ['-m', 'venv', folder])
    execFileSync(join(folder, 'bin', 'pip'), ['install', '--quiet', ...packages])
  }
  return join(installed(name, install), 'bin')
}

/** With cfn-lint, which moto uses too. */
export const motoPrograms = (): string =>
  pythonPackages('moto-5.2.7', 'moto[server]==5.2.7', 'cfn-lint==1.64.0')

export const awsCliPrograms = (): string => pythonPackages('awscli-1.46.3', 'awscli==1.46.3')

const simulatorPackages = [
  'iam-simulate@0.1.173',
  'iam-data@0.21.202609261',
  'iam-policy@0.1.109',
  'iam-utils@0.1.82',
]

/** It has the AGPL, so it is no dependency of Holdfast, and runs in a process of its own. */
export const simulatorFolder = (): string =>
  installed('iam-simulate-0.1.173', (folder) => {
    const packages = simulatorPackages.map((name) => `@cloud-copilot/${name}`)
    execFileSync('npm', [
      'install',
      '--silent',
      '--ignore-scripts',
      '--no-audit',
      '--prefix',
      folder,
      ...packages,
    ])
  })

/** It needs micromamba. @returns the folder with their programs. */
export function condaPackages(name: string, ...packages: string[]): string {
  const install = (folder: string) =>
    void execFileSync('micromamba', [
      'create',
      '-yq',
      '-p',
      join(folder, 'env'),
      '-c',
      'conda-forge',
      ...packages,
    ])
  return join(installed(name, install), 'env/bin')
}

export const s3ServerPrograms = (): string =>
  condaPackages('s3-servers-1', 'minio-server=2025.01.20.14.49.07', 'garage=2.2.0')
