import { chmod, chown, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isErrno, messageOf } from '../../base/errors.ts'
import { type RecordOf, structFormat } from '../../base/format.ts'
import { mapOf, number, optional, string, struct } from '../../base/shape.ts'
import { writeDurably } from '../../base/system/files.ts'
import {
  bootScriptsTimeoutMs,
  bootUnit,
  type MachineFile,
  type MachineFiles,
} from '../../kube/settings/machine-files.ts'
import { digestOf } from '../../spec/settings/of-group.ts'
import { command } from '../command.ts'
import { folders } from '../context.ts'
import { readIfThere } from '../files.ts'
import { unitLogTail } from './log-tail.ts'

const changesFile = join(folders.state, 'settings.json')
/** A file that was there before the settings replaced it. */
type Original = ReturnType<typeof original>
const original = struct({ base64: string, mode: number, uid: number, gid: number })
/** What the settings have changed on this machine. Each entry is written before its change. */
type Changes = RecordOf<typeof changesFormat>
const changesFormat = structFormat({
  files: mapOf(struct({ original: optional(original) })),
  /** With their original values. */
  sysctls: mapOf(string),
  /** The digests of the files that containerd and the boot scripts have last run with. */
  runtime: string,
  boot: string,
})

const save = (changes: Changes): Promise<void> => writeDurably(changesFile, changesFormat.write(changes))

/**
 * Applies these files and sysctls to this machine, and reverts those that are no longer declared. It can be killed and
 * repeated. Pods keep running.
 * @param restoresSysctls also sets the sysctls if their declared values have not changed
 * @throws Error with the output of a boot script that failed
 */
export async function configureMachine(
  wanted: MachineFiles,
  sysctls: Record<string, string> = {},
  { restoresSysctls = false } = {},
): Promise<void> {
  const text = await readIfThere(changesFile)
  const none = digestOf([])
  const changes =
    text === undefined
      ? { files: {}, sysctls: {}, runtime: none, boot: none }
      : changesFormat.parse(text, changesFile)
  const [runtime, boot] = [digestOf(wanted.runtime), digestOf(wanted.boot)]
  const isDue = { runtime: runtime !== changes.runtime, boot: boot !== changes.boot }
  if (isDue.runtime || isDue.boot) {
    // If this attempt fails, reverting to the previous files has to count as a change too.
    Object.assign(changes, isDue.runtime && { runtime: '' }, isDue.boot && { boot: '' })
    await rememberSysctls(changes, Object.keys(sysctls))
    await save(changes)
  }
  if (isDue.boot && wanted.boot.length === 0)
    await command('systemctl', ['disable', '--now', bootUnit]).catch(() => {})
  await placeFiles(changes, [...wanted.plain, ...wanted.runtime, ...wanted.boot])
  if (restoresSysctls && !isDue.boot) await setSysctls(changes, sysctls)
  if (!isDue.runtime && !isDue.boot) return
  await command('systemctl', ['daemon-reload'])
  if (isDue.runtime) await command('systemctl', ['try-restart', 'containerd'])
  if (isDue.boot && wanted.boot.length > 0) await runBootScripts()
  // After the scripts, which may load a module that has such a sysctl.
  if (isDue.boot) await setSysctls(changes, sysctls)
  await save({ ...changes, runtime, boot })
}

async function placeFiles(changes: Changes, files: readonly MachineFile[]): Promise<void> {
  for (const { path, content, mode } of files) {
    if (!changes.files[path]) {
      changes.files[path] = { original: await originalOf(path) }
      await save(changes)
    }
    if ((await readIfThere(path)) === content) await chmod(path, mode)
    else await writeDurably(path, content, mode)
  }
  for (const [path, { original: former }] of Object.entries(changes.files)) {
    if (files.some((file) => file.path === path)) continue
    if (former) {
      await writeDurably(path, Buffer.from(former.base64, 'base64'), former.mode)
      await chown(path, former.uid, former.gid)
    } else await rm(path, { force: true })
    delete changes.files[path]
    await save(changes)
  }
}

async function originalOf(path: string): Promise<Original | undefined> {
  try {
    const { mode, uid, gid } = await stat(path)
    return { base64: await readFile(path, 'base64'), mode: mode & 0o7777, uid, gid }
  } catch (error) {
    if (isErrno(error, 'ENOENT')) return undefined
    throw new Error(`cannot write ${path}: ${messageOf(error)}`)
  }
}

/** systemd only logs a sysctl that it cannot set. */
async function setSysctls(changes: Changes, wanted: Record<string, string>): Promise<void> {
  for (const [name, value] of Object.entries({ ...changes.sysctls, ...wanted })) {
    try {
      await writeFile(sysctlPath(name), value, { flag: 'r+' })
    } catch (error) {
      if (!(name in wanted)) continue
      const why = isErrno(error, 'ENOENT') ? 'not supported by this kernel' : messageOf(error)
      throw new Error(`cannot set sysctl ${name} to ${value}: ${why}`)
    }
  }
  changes.sysctls = Object.fromEntries(Object.entries(changes.sysctls).filter(([name]) => name in wanted))
}

const sysctlPath = (name: string): string => join('/proc/sys', name.replaceAll('.', '/'))

async function rememberSysctls(changes: Changes, names: readonly string[]): Promise<void> {
  for (const name of names) {
    const value = await readFile(sysctlPath(name), 'utf8').catch(() => undefined)
    if (value !== undefined) changes.sysctls[name] ??= value
  }
}

async function runBootScripts(): Promise<void> {
  await command('systemctl', ['enable', bootUnit])
  try {
    await command('systemctl', ['restart', bootUnit], { timeoutMs: bootScriptsTimeoutMs + 60_000 })
  } catch {
    throw new Error(`a boot script failed: ${await unitLogTail(bootUnit)}`)
  }
}
