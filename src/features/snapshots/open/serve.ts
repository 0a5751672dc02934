import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync } from 'node:fs'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { type AddressInfo, createServer } from 'node:net'
import { extname, join } from 'node:path'
import { etcdRecipe, kubernetesRecipe } from '../../../assets/catalog.ts'
import { obtain, type Recipe } from '../../../assets/recipe.ts'
import { assetContext } from '../../../assets/resolve.ts'
import { componentVersions } from '../../../assets/versions.ts'
import { kubernetes } from '../../../base/constants.ts'
import { HoldfastError, interrupted, messageOf } from '../../../base/errors.ts'
import { identityOf } from '../../../base/exec/process.ts'
import { runProcess } from '../../../base/exec/run.ts'
import { untilClear } from '../../../base/until.ts'
import { fromKubeconfig } from '../../../kube/api/api.ts'
import { etcdClient } from '../../../kube/etcd/client.ts'
import type { Operation } from '../../../operations/operation.ts'
import { createAuthority, issueCertificate } from '../../../state/pki/certificates.ts'
import { renderKubeconfig } from '../../../state/pki/kubeconfig.ts'
import type { Snapshot } from '../snapshot.ts'
import { apiserverFiles, apiserverFlags, apiUrl, etcdFlags, reader, type Scratch } from './flags.ts'
import { etcdConnection, type Program, recordProcess, runs, type Served } from './folder.ts'
import { apiserverVersionFor, serviceCidrIn } from './read-etcd.ts'

const restoreTimeoutMs = 10 * 60_000
const startWait = { timeoutMs: 3 * 60_000, everyMs: 100 }

/** Restores a snapshot into a new folder, and starts its servers. The caller has the lock, and removes the folder if this throws. */
export async function serve(operation: Operation, snapshot: Snapshot, folder: string): Promise<Served> {
  const { home, report, stop } = operation
  const context = await assetContext({ cache: home.cache, report, stop })
  const programIn = async (recipe: Recipe, name: string): Promise<string> =>
    join((await obtain(recipe, context)).dir, name)
  // The newest etcd opens the snapshots of older ones.
  const etcd = etcdRecipe(componentVersions(kubernetes.defaultVersion))
  const etcdutl = await programIn(etcd, 'etcdutl')
  await mkdir(folder, { mode: 0o700 })
  // First, so that nothing stays if this command is killed.
  const keeper = join(import.meta.dirname, `keeper${extname(import.meta.filename)}`)
  await start(folder, 'keeper', [process.execPath, keeper, folder])
  await snapshot.withFile(folder, (file) => restore(etcdutl, file, folder, snapshot.title, stop))

  const [etcdPort = 0, apiPort = 0] = await freePorts(2)
  const scratch = { folder, etcdPort, apiPort }
  await writeFiles(scratch, snapshot.encryption)
  await start(folder, 'etcd', [await programIn(etcd, 'etcd'), ...etcdFlags(scratch)])
  const data = etcdClient(await etcdConnection(folder, scratch))
  const api = await fromKubeconfig(join(folder, 'kubeconfig'))
  try {
    await untilAnswer(folder, 'etcd', () => data.get('/'), stop)
    const kubernetesVersion = await apiserverVersionFor(data, snapshot.title)
    const apiserver = await programIn(
      kubernetesRecipe(componentVersions(kubernetesVersion)),
      'kube-apiserver',
    )
    const flags = apiserverFlags(scratch, await serviceCidrIn(data), snapshot.encryption !== undefined)
    await start(folder, 'apiserver', [apiserver, ...flags])
    // It never becomes ready if a key is missing. These two tell that it serves custom resources and all groups.
    const hooks = ['crd-informer-synced', 'kube-apiserver-autoregistration']
    const isServing = () => Promise.all(hooks.map((hook) => api.rawGet(`/readyz/poststarthook/${hook}`)))
    await untilAnswer(folder, 'apiserver', isServing, stop)
    // The apiserver has read them. After a crash of this computer, they would stay on its disk.
    await rm(join(folder, 'encryption.json'), { force: true })
    return { etcdPort, apiPort, kubernetesVersion }
  } finally {
    data.close()
    api.close()
  }
}

async function restore(
  etcdutl: string,
  file: string,
  folder: string,
  title: string,
  stop: AbortSignal,
): Promise<void> {
  const words = ['snapshot', 'restore', file, `--data-dir=${join(folder, 'etcd')}`]
  const { exitCode, stderr } = await runProcess(etcdutl, words, {
    timeoutMs: restoreTimeoutMs,
    stop,
    env: {},
  })
  if (stop.aborted) throw interrupted('Nothing was changed.')
  if (exitCode === 0) return
  const reason = /^(?:Error|panic): (.*)/m.exec(stderr)?.[1] ?? stderr.trim().split('\n').at(-1)
  throw new HoldfastError('snapshot-unusable', `${title} cannot be restored: ${reason}`, {
    remedy: `It must be a whole file of \`etcdctl snapshot save\`, and ${folder} needs room for a copy.`,
    exitCode: 2,
  })
}

async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'))
  await Promise.all(servers.map((server) => once(server, 'listening')))
  const ports = servers.map((server) => (server.address() as AddressInfo).port)
  await Promise.all(servers.map((server) => once(server.close(), 'close')))
  return ports
}

async function writeFiles(scratch: Scratch, encryption: string | undefined): Promise<void> {
  const authority = await createAuthority('snapshot')
  const server = await issueCertificate(authority, {
    commonName: 'server',
    ipAddresses: ['127.0.0.1'],
    usages: 'both',
  })
  const user = await issueCertificate(authority, { commonName: reader, usages: 'client' })
  const names = { cluster: 'snapshot', context: 'snapshot', user: reader }
  const files = {
    ...apiserverFiles(scratch),
    'ca.crt': authority.certPem,
    'server.crt': server.certPem,
    'server.key': server.keyPem,
    kubeconfig: renderKubeconfig({ ...names, server: apiUrl(scratch), caPem: authority.certPem, ...user }),
    ...(encryption !== undefined && { 'encryption.json': encryption }),
  }
  for (const [name, text] of Object.entries(files))
    await writeFile(join(scratch.folder, name), text, { mode: 0o600 })
}

/** It outlives this command. The user's environment could give it a proxy, or settings for etcd. */
async function start(
  folder: string,
  program: Program,
  [file, ...words]: readonly [string, ...string[]],
): Promise<void> {
  const log = openSync(join(folder, `${program}.log`), 'w', 0o600)
  const child = spawn(file, words, { cwd: folder, env: {}, detached: true, stdio: ['ignore', log, log] })
  closeSync(log)
  await once(child, 'spawn')
  child.unref()
  const identity = await identityOf(child.pid ?? 0)
  if (identity) await recordProcess(folder, program, identity)
}

async function untilAnswer(
  folder: string,
  program: Program,
  ask: () => Promise<unknown>,
  stop: AbortSignal,
): Promise<void> {
  const failure = (reason: string) =>
    new HoldfastError('snapshot-not-opened', `The scratch ${program} does not start: ${reason}`, {
      remedy: 'Check the free memory and disk space, and the file that --encryption-config names.',
    })
  const reason = await untilClear(async () => {
    if (stop.aborted) throw interrupted('Nothing was changed.')
    if (await runs(folder, program)) return ask().then(() => undefined, messageOf)
    const log = await readFile(join(folder, `${program}.log`), 'utf8')
    throw failure(log.trim().split('\n').at(-1) ?? '')
  }, startWait)
  if (reason !== undefined) throw failure(reason)
}
