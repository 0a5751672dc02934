import { HoldfastError, messageOf } from '../../base/errors.ts'
import type { Report } from '../../base/events.ts'
import type { SshHost } from '../../base/exec/ssh.ts'
import type { Home } from '../../base/system/home.ts'
import { defaultQuotaBytes } from '../../kube/etcd/space.ts'
import { memberStatuses, viewEtcd } from '../../kube/etcd/view.ts'
import type { Declaration } from '../../spec/types.ts'
import { announcedBackupKey } from '../../state/backups/operator-key.ts'
import { keys } from '../../state/store/keys.ts'
import { readInputs, textsOf } from '../../state/store/settings.ts'
import { waitForResults } from '../checks/run.ts'
import type { ControlPlane } from '../control-plane.ts'
import type { KeyRotation } from '../rotation.ts'
import { checkHosts } from './checks/checks.ts'
import { splitBrainProblems, unlistedEtcdHosts } from './checks/split-brain.ts'
import { administratorOf, issuePair } from './connect/kubeconfig.ts'
import { desiredAgentSettings, settingsFor } from './host/agent-settings.ts'
import { readHostFacts } from './host/facts.ts'
import { borrowedBackupKey, readSpecCache } from './host/revision.ts'
import type { Access } from './observe/access.ts'
import { hostSettings } from './observe/settings.ts'
import { spareFindings, standingBy } from './observe/spares.ts'
import { readSnapshotKeys } from './pki/snapshot-key.ts'
import { readCopy } from './revisions/copies.ts'
import type { Move } from './revisions/moves.ts'
import type { StepContext } from './steps/step-context.ts'

export interface KubeadmCluster {
  context: StepContext
  declaration: Declaration
  /** Access for one round of checks, which counts anything slower than this as down. */
  checkAccess(timeoutMs: number): Access
  /** Drops all cached clients. */
  reconnect(): StepContext
  /** Tells the other operators about new addresses. */
  publishMoves(moves: readonly Move[]): Promise<void>
  home: Home
  report: Report
}

/**
 * A request that times out loses its SSH relay, and opening the next one adds to a busy host's load. So once a command
 * waits for the cluster, its checks are patient.
 */
const checkTimeoutsMs = { once: 3_000, waiting: 10_000 }

/** The control plane of a kubeadm cluster. Its keys are on the masters, and it has a single etcd cluster. */
export function kubeadmControlPlane({
  context,
  declaration,
  checkAccess,
  reconnect,
  publishMoves,
  home,
  report,
}: KubeadmCluster): ControlPlane {
  const { cluster, store, agents } = context
  const { name } = cluster.metadata
  let checkTimeoutMs = checkTimeoutsMs.once

  async function createKeys(): Promise<void> {
    if (borrowedBackupKey(await readSpecCache(store, name))) return
    const stored = await store.get(keys.backupKey(name))
    const pem = await announcedBackupKey(home, report, !stored)
    if (stored?.value !== pem) await store.put(keys.backupKey(name), pem)
  }

  const withTexts = async (): Promise<Declaration> => ({
    ...declaration,
    inputTexts: textsOf(await readInputs(store, name)),
  })

  /** Prefers a follower, to keep load off the leader. */
  async function masterForBackup(): Promise<SshHost> {
    const notTaken = (why: string): HoldfastError =>
      new HoldfastError('backup-not-taken', `Cannot back up etcd: ${why}`)
    const { clients, masters, isExternal } = await context
      .etcd()
      .catch((error: unknown) => Promise.reject(notTaken(messageOf(error))))
    const etcd = await viewEtcd(clients, masters, 'main')
    const nodes = isExternal ? [] : await unlistedEtcdHosts(context.masters, etcd)
    const [split] = await splitBrainProblems(context, { etcd, nodes })
    if (split) throw notTaken(`${split.message}. ${split.remedy}`)
    const serving = etcd.statuses
      .filter(({ serves }) => serves)
      .toSorted(({ status }) => (status?.leaderId === status?.memberId ? 1 : -1))
    if (isExternal && serving[0]?.status) {
      const host = await Promise.any(context.masters.map((one) => one.run(['true']).then(() => one)))
      const { provideEtcdTools } = await import('./steps/etcd-tools.ts')
      await provideEtcdTools(context, host, serving[0].status.version)
      return host
    }
    const [host] = serving.flatMap(({ machine }) =>
      context.masters.filter((master) => master.name === machine.id),
    )
    if (!host) throw notTaken('no member is serving')
    return host
  }

  const rotation = async (): Promise<KeyRotation> =>
    (await import('./rotation/rotate.ts')).kubeadmRotation(context, reconnect)

  return {
    planRotation: async (keys) => (await rotation()).planRotation(keys),
    purgeOldKeys: async (...request) => (await rotation()).purgeOldKeys(...request),
    administrator: () => administratorOf(context, cluster.spec),
    issueCertificate: async (group, lastsMs, name = 'kubernetes-admin') =>
      issuePair((await context.readyMaster()).host, { name, group, lastsMs }),
    apiserver: ({ id, address }) => context.apiserverOn(context.hostOf(id, address)),
    etcdNames: ['main'],
    etcdAccess: context.etcd,
    async etcdStatus() {
      const { clients, masters } = await context.etcd()
      const view = await viewEtcd(clients, masters, 'main')
      const quotaBytes = masters[0]?.quotaBytes?.main ?? defaultQuotaBytes
      return memberStatuses('main', view, quotaBytes).map((member) => ({
        ...member,
        url: view.members.find(({ id }) => id === member.id)?.clientUrls[0] ?? '',
        errors: member.errors.flatMap((text) => /alarm:\s*(\w+)/.exec(text)?.[1] ?? []),
      }))
    },
    createKeys,
    check({ waiting, ...options }) {
      if (waiting) checkTimeoutMs = checkTimeoutsMs.waiting
      const runOnce = async () => checkHosts(checkAccess(checkTimeoutMs), await withTexts(), options)
      return waiting ? waitForResults(runOnce, waiting) : runOnce()
    },
    async readSettings(scope) {
      const access = checkAccess(checkTimeoutsMs.waiting)
      const observed = await access.observe({ isReadOnly: true, isQuick: true })
      const spares = standingBy(observed).filter((spare) => scope(spare.name))
      const found = await Promise.all([
        hostSettings(access, await withTexts(), observed, { scope }),
        spareFindings(access, observed, spares),
      ])
      return found.flat()
    },
    // An administrator may have installed any version, and the plan checks the rest.
    checkUpgrade: async () => {},
    renewCertificates: async ({ id }, progress) =>
      (await import('./steps/masters.ts')).renewCertificates({ ...reconnect(), progress }, [id]),
    planRenewal: async () => (await import('./rescue/renewal.ts')).planRenewal(reconnect),
    async backUp(_, manual) {
      await createKeys()
      const host = await masterForBackup()
      const facts = new Map([[host.name, await readHostFacts(host)]])
      const desired = await desiredAgentSettings(store, cluster, await agents.sha256())
      const settings = settingsFor(desired, { name: host.name, internalIp: '', role: 'master' }, facts)
      const { provideEtcdutl } = await import('./steps/start-agents.ts')
      await provideEtcdutl(context, host)
      return manual
        ? (await import('./etcd/backups.ts')).fetchNewBackup(context, home, host, { settings })
        : agents.run(host, 'backup', { settings })
    },
    lineage() {
      const asked = context.masters.map(async (host) => {
        const [uuid] = (await readCopy(host)).identity
        return uuid === undefined ? Promise.reject() : { uuid }
      })
      return Promise.any(asked).catch(() => undefined)
    },
    snapshotKeys: () => readSnapshotKeys(context.masters),
    async surveyData(request) {
      const { surveyHosts } = await import('./etcd/survey.ts')
      const { planMove } = await import('./rescue/move.ts')
      return request.asStep(() =>
        surveyHosts(reconnect(), request, report, () => planMove(reconnect, publishMoves)),
      )
    },
  }
}
