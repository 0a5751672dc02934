import { execFileSync, spawn } from 'node:child_process'
import { mkdirSync, rmSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { architecture } from '../src/assets/architecture.ts'
import type { Bench, CommandRun } from './measurement.ts'
import { upArguments } from './time-up.ts'

/** Builds the release's executable for this computer, and returns its path. */
export function buildExecutable(folder: string, source = join(import.meta.dirname, '..')): string {
  mkdirSync(folder, { recursive: true, mode: 0o700 })
  rmSync(join(folder, 'releases'), { recursive: true, force: true })
  const system = `linux-${architecture()}`
  const dist = join(source, 'scripts/dist.ts')
  execFileSync(process.execPath, [dist, '--out', folder, system], {
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  return join(folder, `holdfast-${system}`)
}

/** A bench with a home and a kubeconfig of its own; the assets' cache is the user's, so that it is warm. */
export async function openBench(options: {
  folder: string
  executable: string
  rounds: number
  idleSeconds: number
  cluster?: string
  /** Another commit's assets. */
  cache?: string | undefined
}): Promise<Bench> {
  const { folder, executable, cache } = options
  await mkdir(folder, { recursive: true, mode: 0o700 })
  const env: NodeJS.ProcessEnv = {
    ...process.env,
    HOLDFAST_HOME: join(folder, 'home'),
    KUBECONFIG: join(folder, 'kubeconfig'),
    HOLDFAST_RELEASES: join(folder, 'releases'),
    NO_COLOR: '1',
    ...(cache && { HOLDFAST_CACHE: cache }),
  }
  for (const name of ['HOLDFAST_CLUSTER', 'HOLDFAST_STATE_STORE', 'XDG_DATA_HOME']) delete env[name]
  const cluster = options.cluster ?? 'bench'
  const program: Bench['holdfast'] = async (command, { timeoutMs = 600_000, mayFail = false } = {}) => {
    const run = await runCommand(command, env, timeoutMs)
    if (run.exitCode === 0 || mayFail) return run
    throw new Error(
      `\`${[basename(command[0] ?? ''), ...command.slice(1, 5)].join(' ')}\` ended with ${run.exitCode}: ${(run.stderr || run.stdout).trim().slice(-1500)}`,
    )
  }
  const holdfast: Bench['holdfast'] = (args, limits) => program([executable, ...args], limits)
  let up = false
  return {
    rounds: options.rounds,
    idleSeconds: options.idleSeconds,
    upSeconds: [],
    folder,
    cluster,
    executable,
    cache,
    holdfast,
    program,
    start: (args) => spawn(executable, args, { env, stdio: ['ignore', 'pipe', 'inherit'] }),
    say: (text) => void process.stderr.write(`${text}\n`),
    async ensureCluster() {
      if (!up) await holdfast(upArguments(cluster), { timeoutMs: 3_600_000 })
      up = true
    },
    async deleteCluster(name = cluster) {
      if (name === cluster) up = false
      // An earlier commit may not ask for this consent.
      const consent = (await holdfast(['delete', 'cluster', '--help'])).stdout.match(/--delete-data/) ?? []
      await holdfast(['delete', 'cluster', name, '--yes', ...consent], { mayFail: true })
    },
  }
}

/** It stays in our process group, so that Ctrl-C reaches it too. */
function runCommand(
  command: readonly string[],
  env: NodeJS.ProcessEnv,
  timeoutMs: number,
): Promise<CommandRun> {
  return new Promise((resolve, reject) => {
    const [file = '', ...args] = command
    const began = performance.now()
    const child = spawn(file, args, { env, stdio: ['ignore', 'pipe', 'pipe'], timeout: timeoutMs })
    let stdout = ''
    let stderr = ''
    const seconds = (): number => (performance.now() - began) / 1000
    const progress: { soFar: string; seconds: number }[] = []
    const secondsUntil = (text: string): number =>
      progress.find(({ soFar }) => soFar.includes(text))?.seconds ?? Number.NaN
    child.stdout.on('data', (chunk: Buffer) => {
      stdout += chunk.toString()
    })
    child.stderr.on('data', (chunk: Buffer) => {
      stderr += chunk.toString()
      progress.push({ soFar: stderr, seconds: seconds() })
    })
    child.once('error', reject)
    child.once('close', (code) =>
      resolve({ stdout, stderr, exitCode: code ?? 1, seconds: seconds(), secondsUntil }),
    )
  })
}
