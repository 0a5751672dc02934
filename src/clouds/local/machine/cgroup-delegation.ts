import { existsSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { HoldfastError, ignoreErrno, isErrno, messageOf } from '../../../base/errors.ts'

/** Docker-in-Docker uses the same name. */
const leafGroup = 'init'
/** A process may start another one while it is being moved. */
const maxRounds = 20

/**
 * In a container on cgroup v2, makes the controllers of the top group available to the groups below it. The kernel
 * refuses that while a group has processes of its own, except in the host's root group ("No Internal Process
 * Constraint" in cgroup-v2.rst). So the container's processes move into a child group. Their limits stay the same.
 * Idempotent.
 * @throws HoldfastError `cgroup-not-usable`
 */
export async function delegateControllers(top: string): Promise<void> {
  // Version 1 and the host's root group have no such file.
  if (!existsSync(join(top, 'cgroup.type'))) return
  try {
    for (let round = 1; ; round++) {
      await moveProcesses(top, join(top, leafGroup))
      try {
        return await enableControllers(top)
      } catch (error) {
        if (!isErrno(error, 'EBUSY') || round === maxRounds) throw error
      }
    }
  } catch (error) {
    const message = `Machines cannot get the control group controllers of this container: ${messageOf(error)}`
    throw new HoldfastError('cgroup-not-usable', message, {
      remedy: 'Start a new container with full privileges, or use a virtual machine.',
      cause: error,
    })
  }
}

const wordsOf = async (file: string): Promise<string[]> =>
  (await readFile(file, 'utf8')).split(/\s+/).filter(Boolean)

async function moveProcesses(from: string, to: string): Promise<void> {
  // Processes of other PID namespaces are listed as 0.
  const pids = (await wordsOf(join(from, 'cgroup.procs'))).filter((pid) => pid !== '0')
  if (pids.length > 0) await mkdir(to, { recursive: true })
  for (const pid of pids) {
    await writeFile(join(to, 'cgroup.procs'), pid).catch(ignoreErrno('ESRCH'))
  }
}

/** In one write, because the kernel then enables all of them or none. */
async function enableControllers(group: string): Promise<void> {
  const controllers = await wordsOf(join(group, 'cgroup.controllers'))
  await writeFile(
    join(group, 'cgroup.subtree_control'),
    `${controllers.map((name) => `+${name}`).join(' ')}\n`,
  )
}
