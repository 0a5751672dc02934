/*
 * The package's lib/cli/start.js. Node's own cache of compiled code is written before a module runs, so it lacks nearly
 * all functions. This one is written when a command ends, and has those that it called. Each command gets its own.
 */
import { existsSync, readFileSync, renameSync, unlinkSync, writeFileSync } from 'node:fs'
import { createRequire, getCompileCacheDir } from 'node:module'
import { join } from 'node:path'
import { Script } from 'node:vm'
import { crc32 } from 'node:zlib'

const filename = join(import.meta.dirname, 'start.cjs')
const source = readFileSync(filename)
const folder = getCompileCacheDir()
const command = /^[a-z_-]{1,20}$/.exec(process.argv[2] ?? '') ?? 'other'
const cacheFile = folder && join(folder, `holdfast-${command}`)

const sourceChecksum = crc32(source)
/** V8 would run damaged code, or that of another release. */
const checksumOf = (code) => crc32(code, sourceChecksum)

function readCache() {
  try {
    const saved = readFileSync(cacheFile)
    const code = saved.subarray(4)
    return saved.readUInt32BE() === checksumOf(code) ? code : undefined
  } catch {
    return undefined
  }
}

function writeCache(code) {
  const checksum = Buffer.alloc(4)
  checksum.writeUInt32BE(checksumOf(code))
  const draft = `${cacheFile}.${process.pid}`
  try {
    writeFileSync(draft, Buffer.concat([checksum, code]), { mode: 0o600 })
    renameSync(draft, cacheFile)
  } catch {
    // Commands only start more slowly without it.
    if (existsSync(draft)) unlinkSync(draft)
  }
}

const cachedData = cacheFile && readCache()
const script = new Script(`(function (require, __dirname, __import) {${source}\n})`, { filename, cachedData })
// Help calls none of a command's functions.
const isHelp = process.argv.some((word) => ['help', '--help', '-h'].includes(word))
if (cacheFile && !isHelp && (!cachedData || script.cachedDataRejected))
  process.on('exit', (exitCode) => exitCode === 0 && writeCache(script.createCachedData()))
script.runInThisContext()(createRequire(filename), import.meta.dirname, (name) => import(name))
