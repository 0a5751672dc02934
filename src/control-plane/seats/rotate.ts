import { sha256Of } from '../../base/digest.ts'
import { readFacts, search } from '../../base/exec/facts.ts'
import type { Machine } from '../../core/inventory.ts'
import type { ComponentName } from '../../core/quorum/components.ts'
import { apiserverFolder, renderApiserverFiles } from '../../kube/config/apiserver-files.ts'
import { discoveryOf } from '../../spec/service-accounts.ts'
import { ensureClusterPki, ensureSecretsKeys, readAuthorityCertificate } from '../../state/pki/cluster-pki.ts'
import { type RotationStage, readRotation } from '../../state/pki/rotation.ts'
import { nextSecretsKeys, readSecretsKeys, secretsKeysFormat } from '../../state/pki/secrets-keys.ts'
import { nextTokenKeys, parseTokenKeys, type TokenKeys } from '../../state/pki/token-keys.ts'
import { keys } from '../../state/store/keys.ts'
import { forgetOldAuthorities, replaceOldTokens } from '../old-keys.ts'
import { renewCniTokens } from '../restart-daemonsets.ts'
import type { KeyRotation, RotationRunner, RotationTask } from '../rotation.ts'
import type { SeatCluster } from './checks/checks.ts'
import { follow } from './follow.ts'
import { handshakeWithAgent, refuseLegacyAgents, runTask } from './machine-task.ts'
import { machinesOf, planCaRotation, resumedAt } from './rotate-ca.ts'

/** Each rotation advances a record in the state store, and waits until the agents have applied it. */
export function seatRotation(at: SeatCluster): KeyRotation {
  const { store, cluster } = at
  const plans = {
    ca: planCaRotation,
    'service-account-key': planSigningKey,
    'secrets-key': planEncryptionKey,
  }
  return {
    planRotation: async (rotated) => ({ steps: await plans[rotated](at) }),
    async purgeOldKeys(rotated, api, isForeign) {
      if (rotated === 'ca' && (isForeign || (await readRotation(store, cluster))))
        await forgetOldAuthorities(api, await ensureClusterPki(store, cluster))
      if (rotated === 'service-account-key' && (await readAuthorityCertificate(store, cluster, 'ca')))
        await replaceOldTokens(api, (await signingKeys(at)).privatePem)
    },
  }
}

const signingKeys = async ({ store, cluster }: SeatCluster): Promise<TokenKeys> =>
  (await ensureClusterPki(store, cluster)).serviceAccount

async function planSigningKey(at: SeatCluster): Promise<RotationTask[]> {
  const { store, cloud, cluster, declaration } = at
  const key = keys.privateServiceAccount(cluster)
  const read = async (): Promise<string> => (await store.get(key))?.value ?? ''
  const next: RotationTask[] = [
    'validate',
    { run: async () => store.put(key, await nextTokenKeys(await read())) },
  ]
  const stage = (action: RotationStage, ...restarted: ComponentName[]): RotationTask => ({
    action,
    async run(runner) {
      const { publicPem } = await signingKeys(at)
      await store.put(keys.publicServiceAccount(cluster), publicPem)
      // A key must be published to AWS before any master signs with it.
      if (discoveryOf(declaration.cluster)) await cloud.publishKeys?.(cluster)
      await rollOut(at, runner, 'sa.pub', restarted, async (master) => {
        const found = await runTask(cloud, master, 'token-keys')
        return { ...found, isCurrent: found.publicPem === publicPem }
      })
    },
  })
  const checkAgents = async () =>
    Promise.all(
      (await machinesOf(at)).masters.map((master) => handshakeWithAgent(cloud, master, 'token-keys')),
    )
  const tasks: RotationTask[] = [
    ...next,
    stage('trust', 'kube-apiserver'),
    ...next,
    stage('sign', 'kube-apiserver', 'kube-controller-manager'),
    { action: 'renew', run: (runner) => renewTokens(at, runner) },
    ...next,
    stage('retire', 'kube-apiserver'),
  ]
  return [{ run: checkAgents }, ...resumedAt(parseTokenKeys(await read())?.rotation, tasks)]
}

/** kubelet caches a pod's token for most of an hour, but not across a restart. Pods keep running. */
async function renewTokens(at: SeatCluster, { withApi, step }: RotationRunner): Promise<void> {
  await withApi(async (api) => replaceOldTokens(api, (await signingKeys(at)).privatePem))
  for (const { id } of (await machinesOf(at)).all)
    await step(`Restart the kubelet on ${id}`, async (progress) => {
      const host = await at.cloud.host(id)
      await host.run(['systemctl', 'try-restart', 'kubelet'])
      const { cniFiles } = await readFacts(host, { cniFiles: search('ls /etc/cni/net.d') })
      await withApi((api) => renewCniTokens(api, [{ name: id, cniFiles }], progress))
    })
}

async function planEncryptionKey(at: SeatCluster): Promise<RotationTask[]> {
  const { store, cloud, cluster, declaration } = at
  const file = `${apiserverFolder}/encryption.json`
  const read = () => ensureSecretsKeys(store, cluster)
  const next: RotationTask = {
    run: async () =>
      store.put(keys.secretsKeys(cluster), secretsKeysFormat.write(nextSecretsKeys(await read()))),
  }
  async function run(runner: RotationRunner): Promise<void> {
    const wanted = sha256Of(renderApiserverFiles(declaration.cluster, await read())['encryption.json'])
    await rollOut(at, runner, file, ['kube-apiserver'], async ({ id }) => {
      const host = await cloud.host(id)
      const { stdout } = await host.run(['sh', '-c', `sha256sum <"$1" && stat -Lc %.Y "$1"`, 'sh', file])
      const [digest, , seconds] = stdout.split(/\s+/)
      return { isCurrent: digest === wanted, changedMs: Number(seconds) * 1000 }
    })
  }
  return [
    { run: async () => refuseLegacyAgents((await machinesOf(at)).masters, 'encrypt Secrets') },
    ...resumedAt((await readSecretsKeys(store, cluster))?.rotation, [
      'validate',
      next,
      { action: 'trust', run },
      next,
      { action: 'sign', run },
      { action: 'renew' },
      // Apiservers that still accept the old key do no harm. Their agents remove it within minutes.
      next,
    ]),
  ]
}

/** On one master at a time, waits for the new file and restarts the components that read it. */
async function rollOut(
  at: SeatCluster,
  { step, restartOlder }: RotationRunner,
  file: string,
  restarted: readonly ComponentName[],
  observe: (master: Machine) => Promise<{ isCurrent: boolean; changedMs: number }>,
): Promise<void> {
  const { masters } = await machinesOf(at)
  for (const master of masters)
    await step(`Update keys on ${master.id}`, async (progress) => {
      const missing = async () =>
        (await observe(master)).isCurrent ? undefined : `${file} is not written yet`
      await follow(at.cloud, master, missing, progress)
      await restartOlder(masters, master, restarted, (await observe(master)).changedMs)
    })
}
