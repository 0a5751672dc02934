import { rm } from 'node:fs/promises'
import { command } from '../../../../agent/command.ts'
import { readEtcdClientPki } from '../../../../agent/etcd/client-pki.ts'
import { readIfThere } from '../../../../agent/files.ts'
import { print, reportWaiting } from '../../../../agent/program.ts'
import { attempt } from '../../../../agent/scheduler.ts'
import { ports } from '../../../../base/constants.ts'
import { messageOf } from '../../../../base/errors.ts'
import { writeDurably } from '../../../../base/system/files.ts'
import { etcdClient } from '../../../../kube/etcd/client.ts'
import { poolAmong } from '../../../../spec/host-roles.ts'
import { textsOf } from '../../../../state/store/settings.ts'
import { controlsFileFor, controlsOf } from '../../fencing/controls.ts'
import { agentUnit, powerFile, settingsFile, specFile } from '../../host/paths.ts'
import { type Revision, tryParseRevision } from '../../host/revision.ts'
import { type AgentSettings, clusterIn, isSameSettings, settingsFormat } from '../../host/settings.ts'
import { snapshotKeyFile, snapshotKeyOf } from '../../pki/snapshot-key.ts'
import { ownMember, ownUrl } from '../master/etcd.ts'
import { lockHolder } from '../master/own-state.ts'
import { publishedRevisions, type ReplicatedFile, type ReplicationClient, replicate } from './replication.ts'

export const catchUpPart = 'cluster spec'

/** @returns whether this agent still runs with an outdated spec. @throws EtcdError if that is unknown */
export type CatchUp = (client: ReplicationClient, mayRestart: boolean) => Promise<boolean>

/**
 * Gives a master or spare the changes that it missed. The spec and the agents' settings are replicated separately,
 * because a plan stores the spec first, and gives it to the agents only once the hosts match it.
 * @action keep-files
 */
export function specFollower(initial: AgentSettings): CatchUp {
  let running = initial
  let last: { text: string; spec: Revision | undefined; hasFencing?: boolean } | undefined

  /** While a command holds the lock, only the command writes files. A host that has left the pool gets no secrets. */
  const mayTake = async (newer: { declaration: string }): Promise<boolean> =>
    (await lockHolder()) !== 'operator' &&
    poolAmong(clusterIn(newer).spec.hosts ?? []).some(({ name }) => name === running.node)

  async function takeSpec(text: string): Promise<void> {
    const newer = tryParseRevision(text, 'The spec in etcd')
    if (!newer || !(await mayTake(newer)) || (await readIfThere(specFile)) !== last?.text) return
    await writeDurably(specFile, text, 0o600)
    print(`fetched revision ${newer.revision} of the cluster spec`)
  }

  async function takeSettings(text: string): Promise<void> {
    const { node, address, agentSha256 } = running
    const newer = { ...settingsFormat.parse(text, 'The settings in etcd'), node, address, agentSha256 }
    if (isSameSettings(newer, running)) running = newer
    else if (await mayTake(newer)) {
      await writeDurably(settingsFile, settingsFormat.write(newer), 0o600)
      await command('systemctl', ['try-restart', '--no-block', agentUnit])
    }
  }

  return async (client, mayRestart) => {
    const caKey = await readIfThere(snapshotKeyFile)
    // An earlier release wrote these settings, or this master is being demoted.
    if (!running.spec || !caKey) return false
    const secret = snapshotKeyOf(caKey)
    const text = (await readIfThere(specFile)) ?? ''
    if (last?.text !== text) last = { text, spec: tryParseRevision(text, specFile) }
    const own = last
    const files: ReplicatedFile[] = [
      { ...running.spec, ...own.spec, kind: 'spec', secret, read: async () => text },
      { ...running.spec, kind: 'settings', secret, read: async () => settingsFormat.write(running) },
    ]
    const published = await Promise.all(files.map((file) => publishedRevisions(client, file)))
    const isBehind = files.some(({ revision }, at) => published[at]?.some((one) => one > revision))
    // A full etcd or disk must not stop a host from healing if it is up to date.
    await attempt({ reportWaiting }, catchUpPart, async () => {
      if (!own.spec) throw new Error(`${specFile} is missing or corrupt. Run \`holdfast host sync\``)
      if (!own.hasFencing && !isBehind && (await mayTake(own.spec)))
        own.hasFencing = await writeFencing(own.spec)
      for (const [at, file] of files.entries()) {
        const newer = await replicate(client, file, published[at] ?? []).catch((cause: unknown) => {
          throw new Error(
            `cannot replicate the ${file.kind}: ${messageOf(cause)}. Run \`holdfast update cluster\``,
          )
        })
        if (newer && mayRestart) await (file.kind === 'spec' ? takeSpec : takeSettings)(newer)
      }
    })
    return isBehind
  }
}

/** A host may have gone offline between the plan's steps for the spec and for fencing. */
async function writeFencing(spec: Revision): Promise<true> {
  const controls = controlsOf(clusterIn(spec).spec.hosts ?? [], textsOf(spec.inputs))
  const text = controlsFileFor({ role: 'master' }, controls)
  if (text !== (await readIfThere(powerFile)))
    await (text ? writeDurably(powerFile, text, 0o600) : rm(powerFile))
  return true
}

/** Without healing, no other loop is connected to etcd. Other checks report it if etcd is down. */
export async function catchUpAlone(catchUp: CatchUp, { pool = [] }: AgentSettings): Promise<'skipped'> {
  const peers = pool.map(({ address }) => `https://${address}:${ports.etcd.main.client}`)
  const remote = ownUrl() ? undefined : etcdClient({ endpoints: peers, ...(await readEtcdClientPki()) })
  await catchUp(remote ?? (await ownMember()), true).catch(() => {})
  remote?.close()
  return 'skipped'
}
