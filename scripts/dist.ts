/** `npm run dist -- [--out FOLDER] [SYSTEM…]`. Writes the executables, the npm package and their checksums. */
import { execFileSync } from 'node:child_process'
import { copyFileSync, globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { parseArgs } from 'node:util'
import { create, extract } from 'tar'
import { sha256Of } from '../src/base/digest.ts'
import { version } from '../src/base/version.ts'

const root = join(import.meta.dirname, '..')
const systems = ['linux-amd64', 'linux-arm64', 'darwin-amd64', 'darwin-arm64']
/** Node's headers and manuals, links for npm's scripts, and what only editors read. */
const unused = /\/node_modules\/(\.bin|node-[^/]+\/(include|share))$|\.(d\.[cm]?ts|map)$/

const npm = (cwd: string, ...words: string[]): string =>
  execFileSync('npm', [...words, '--loglevel=error'], {
    cwd,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  })

/** The package with its dependencies for one system, in the versions of the lock file. */
async function executableFor(system: string, packed: string, scratch: string): Promise<Buffer> {
  const [os, arch] = system.split('-')
  const cwd = join(scratch, system)
  mkdirSync(cwd)
  await extract({ file: packed, cwd, strip: 1, preserveOwner: false })
  copyFileSync(join(root, 'package-lock.json'), join(cwd, 'package-lock.json'))
  const cpu = arch === 'amd64' ? 'x64' : arch
  const platform = [`--os=${os}`, `--cpu=${cpu}`]
  npm(cwd, 'ci', '--omit=dev', '--ignore-scripts', '--no-audit', '--no-fund', '--prefer-offline', ...platform)
  // npm skips an optional package that it cannot download.
  for (const program of [`node-*${os}-${cpu}/bin/node`, `@esbuild/${os}-${cpu}/bin/esbuild`])
    if (globSync(`node_modules/${program}`, { cwd }).length === 0)
      throw new Error(`npm did not install ${program}. It needs version 10.1 or newer, and its registry.`)
  // Two builds of one version must not share their unpacked files.
  const content = sha256Of(
    Buffer.concat([readFileSync(packed), readFileSync(join(cwd, 'package-lock.json'))]),
  )
  const release = `holdfast-${version}-${system}-${content.slice(0, 8)}`
  const options = { cwd, prefix: release, gzip: true, portable: true, mtime: new Date('2000-01-01Z') }
  const archive = await buffer(create({ ...options, filter: (path) => !unused.test(path) }, ['.']))
  const script = readFileSync(join(root, 'scripts/executable.sh'), 'utf8')
  const head = script
    .replace('@RELEASE@', release)
    .replace('@ARCHIVE_LINE@', String(script.split('\n').length))
  return Buffer.concat([Buffer.from(head), archive])
}

const { values, positionals } = parseArgs({
  options: { out: { type: 'string', default: join(root, 'dist') } },
  allowPositionals: true,
})
const unknown = positionals.filter((system) => !systems.includes(system))
if (unknown.length > 0) {
  console.error(`There is no system ${unknown.join(', ')}. Choose from: ${systems.join(', ')}.`)
  process.exit(2)
}

const out = resolve(values.out)
const scratch = mkdtempSync(join(tmpdir(), 'holdfast-release-'))
try {
  mkdirSync(out, { recursive: true })
  npm(root, 'pack', `--pack-destination=${out}`)
  const names = [`holdfast-${version}.tgz`]
  const packed = join(out, ...names)
  for (const system of positionals.length > 0 ? positionals : systems) {
    const name = `holdfast-${system}`
    writeFileSync(join(out, name), await executableFor(system, packed, scratch), { mode: 0o755 })
    console.log(join(out, name))
    names.push(name)
  }
  copyFileSync(join(root, 'examples/lima.yaml'), join(out, 'lima.yaml'))
  const sums = [...names, 'lima.yaml'].map((name) => `${sha256Of(readFileSync(join(out, name)))}  ${name}\n`)
  writeFileSync(join(out, 'SHA256SUMS'), sums.join(''))
} finally {
  rmSync(scratch, { recursive: true })
}
