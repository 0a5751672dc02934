import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { HoldfastError, interrupted, lastLine, messageOf } from '../../../base/errors.ts'
import { untilClear } from '../../../base/until.ts'
import { etcdClient } from '../../../kube/etcd/client.ts'
import { createAuthority, issueCertificate } from '../../../state/pki/certificates.ts'
import { renderKubeconfig } from '../../../state/pki/kubeconfig.ts'
import type { Snapshot } from '../snapshot.ts'
import { apiserverFiles, apiserverFlags, apiUrl, etcdFlags, type Ports, reader } from './flags.ts'
import { apiOf, etcdConnection, type Served, type Server } from './folder.ts'
import { apiserverVersionFor, openShiftResources, prefixIn, serviceCidrIn, withPrefix } from './read-etcd.ts'
import type { ScratchHost } from './scratch-host.ts'

const startWait = { timeoutMs: 3 * 60_000, everyMs: 100 }

/**
 * Restores a snapshot and starts its servers. The caller cleans up if this throws.
 * @param folder on this workstation
 */
export async function serve(
  scratch: ScratchHost,
  snapshot: Snapshot,
  folder: string,
  stop: AbortSignal,
): Promise<Served> {
  await snapshot.withFile(folder, (file) => restore(scratch, file, snapshot.title, stop), stop)
  const ports = await scratch.freePorts()
  await writeFiles(scratch, folder, ports, snapshot.encryption)
  await scratch.startEtcd(etcdFlags(ports))
  const forwarded = await scratch.forward(ports)
  const data = etcdClient(await etcdConnection(folder, forwarded))
  const api = await apiOf(folder, forwarded)
  try {
    await untilResponding(scratch, 'etcd', () => data.get('/'), stop)
    const prefix = await prefixIn(data, snapshot.title)
    const registry = withPrefix(data, prefix)
    const version = await apiserverVersionFor(registry, snapshot.title, await scratch.kubernetesVersions())
    const flags = apiserverFlags(
      ports,
      prefix,
      await serviceCidrIn(registry),
      snapshot.encryption !== undefined,
    )
    await scratch.startApiserver(flags, version)
    // /readyz never passes if an encryption key is missing. These hooks show that CRDs and all API groups are served.
    const hooks = ['crd-informer-synced', 'kube-apiserver-autoregistration']
    const isServing = () => Promise.all(hooks.map((hook) => api.rawGet(`/readyz/poststarthook/${hook}`)))
    await untilResponding(scratch, 'apiserver', isServing, stop)
    // The apiserver has read the encryption keys. Delete them now, or a crash would leave them on disk.
    await scratch.host.run(['rm', '-f', `${scratch.folder}/encryption.json`])
    return {
      ...ports,
      kubernetesVersion: version,
      master: scratch.master,
      prefix,
      unserved: await openShiftResources(data),
    }
  } finally {
    data.close()
    api.close()
    forwarded.close()
  }
}

async function restore(scratch: ScratchHost, file: string, title: string, stop: AbortSignal): Promise<void> {
  const output = await scratch.restore(file)
  if (stop.aborted) throw interrupted('Nothing was changed.')
  if (output === undefined) return
  const reason = /^(?:Error|panic): (.*)/m.exec(output)?.[1]
  if (reason === undefined)
    throw new HoldfastError('snapshot-not-opened', `etcdutl did not finish: ${lastLine(output)}`, {
      remedy: 'Check the free memory and disk space. The snapshot may be fine.',
    })
  throw new HoldfastError('snapshot-unusable', `${title} cannot be restored: ${reason}`, {
    remedy: `It must be a complete file from \`etcdctl snapshot save\`, and ${scratch.folder} needs disk space for a copy.`,
  })
}

async function writeFiles(
  scratch: ScratchHost,
  folder: string,
  ports: Ports,
  encryption: string | undefined,
): Promise<void> {
  const authority = await createAuthority('snapshot')
  const server = await issueCertificate(authority, {
    commonName: 'server',
    ipAddresses: ['127.0.0.1'],
    usages: 'both',
  })
  const user = await issueCertificate(authority, { commonName: reader, usages: 'client' })
  const names = { cluster: 'snapshot', context: 'snapshot', user: reader }
  const kubeconfig = renderKubeconfig({ ...names, server: apiUrl(ports), caPem: authority.certPem, ...user })
  const credentials = {
    'ca.crt': authority.certPem,
    'server.crt': server.certPem,
    'server.key': server.keyPem,
  }
  for (const [name, text] of Object.entries({ ...credentials, kubeconfig }))
    await writeFile(join(folder, name), text, { mode: 0o600 })
  const there = {
    ...credentials,
    ...apiserverFiles(scratch.folder),
    ...(encryption !== undefined && { 'encryption.json': encryption }),
  }
  for (const [name, text] of Object.entries(there))
    await scratch.host.writeFile(`${scratch.folder}/${name}`, text)
}

async function untilResponding(
  scratch: ScratchHost,
  server: Server,
  ask: () => Promise<unknown>,
  stop: AbortSignal,
): Promise<void> {
  const failure = (reason: string) =>
    new HoldfastError('snapshot-not-opened', `The scratch ${server} failed to start: ${reason}`, {
      remedy: 'Check the free memory and disk space, and the --encryption-config file.',
    })
  const reason = await untilClear(async () => {
    if (stop.aborted) throw interrupted('Nothing was changed.')
    if (await scratch.runs(server)) return ask().then(() => undefined, messageOf)
    const log = await scratch.host.readFile(`${scratch.folder}/${server}.log`)
    throw failure(lastLine(log))
  }, startWait)
  if (reason !== undefined) throw failure(reason)
}
