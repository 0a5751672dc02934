import type { ChildProcess } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { etcdRecipe } from '../../../src/assets/catalog.ts'
import { obtain } from '../../../src/assets/recipe.ts'
import { assetContext } from '../../../src/assets/resolve.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { silent } from '../../../src/base/events.ts'
import { resolveHome } from '../../../src/base/system/home.ts'

/** The programs that machines run, for processes of etcd on this host's loopback. */
export async function etcdBinaries(
  kubernetesVersion: string = kubernetes.defaultVersion,
): Promise<{ etcd: string; etcdutl: string }> {
  const context = await assetContext({ kubernetesVersion, cache: resolveHome().cache, report: silent })
  const { dir } = await obtain(etcdRecipe(componentVersions(kubernetesVersion)), context)
  return { etcd: join(dir, 'etcd'), etcdutl: join(dir, 'etcdutl') }
}

/** Ends a process that may have ended already, and waits for it. */
export async function killChild(child: ChildProcess | undefined): Promise<void> {
  if (!child || child.exitCode !== null || child.signalCode !== null) return
  child.kill('SIGKILL')
  await once(child, 'exit')
}

/** They are free until their users start, so they could be drawn again. */
const givenPorts = new Set<number>()

/**
 * A free port below the ephemeral range. Otherwise a client that connects too early could take the port, or connect
 * to itself.
 */
export async function freePort(): Promise<number> {
  for (let attempt = 0; attempt < 50; attempt += 1) {
    const port = 20_000 + randomInt(10_000)
    if (givenPorts.has(port)) continue
    givenPorts.add(port)
    const server = createServer().listen(port, '127.0.0.1')
    const listens = await once(server, 'listening').then(
      () => true,
      () => false,
    )
    if (!listens) continue
    server.close()
    await once(server, 'close')
    return port
  }
  throw new Error('no free port among 50')
}
