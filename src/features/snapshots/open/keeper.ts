import { existsSync } from 'node:fs'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { killProcess, type ProcessIdentity } from '../../../base/exec/process.ts'
import { openGateway } from '../../../kube/etcd/gateway.ts'
import {
  closeFolder,
  etcdConnection,
  idleMs,
  processOf,
  readServed,
  type Served,
  unusedMs,
  withOpenLock,
} from './folder.ts'

/* The program that removes an open snapshot once no command uses it. Its argument is the folder. */

const everyMs = 5_000
const [folder = ''] = process.argv.slice(2)

/** Events are attached to leases of etcd, and would vanish from the copy. */
async function renewLeases(served: Served): Promise<void> {
  const gateway = openGateway(await etcdConnection(folder, served))
  try {
    const { leases = [] } = await gateway.call<{ leases?: { ID: string }[] }>('/v3/lease/leases')
    for (const lease of leases) await gateway.call('/v3/lease/keepalive', lease)
  } finally {
    gateway.close()
  }
}

const isDue = async (): Promise<boolean> => !(await readServed(folder)) || (await unusedMs(folder)) > idleMs

// The computer is shutting down.
process.once('SIGTERM', () => void closeFolder(folder))

const servers = new Map<string, ProcessIdentity>()
while (existsSync(folder)) {
  for (const program of ['etcd', 'apiserver'] as const) {
    const identity = await processOf(folder, program)
    if (identity) servers.set(program, identity)
  }
  const served = await readServed(folder)
  if (served) await renewLeases(served).catch(() => {})
  // A command that is still opening the snapshot has the lock.
  const close = async (): Promise<void> => ((await isDue()) ? closeFolder(folder) : undefined)
  if (await isDue()) await withOpenLock(dirname(folder), close).catch(() => {})
  else await sleep(everyMs)
}
// Something else may have removed the folder.
for (const identity of servers.values()) await killProcess(identity)
