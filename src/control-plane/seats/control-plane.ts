import { checkReleased } from '../../assets/released.ts'
import { componentVersions } from '../../assets/versions.ts'
import { ports } from '../../base/constants.ts'
import { HoldfastError, InvalidInputError } from '../../base/errors.ts'
import type { Machine } from '../../core/inventory.ts'
import { isLegacy } from '../../core/legacy.ts'
import { etcdUpgradeError } from '../../core/plan/versions.ts'
import { etcdMembers } from '../../kube/etcd/members.ts'
import { type EtcdAccess, memberStatuses } from '../../kube/etcd/view.ts'
import { versionError } from '../../spec/kubernetes-version.ts'
import { ETCD_NAMES } from '../../spec/types.ts'
import { backupFolder } from '../../state/backups/folder.ts'
import { announcedBackupKey } from '../../state/backups/operator-key.ts'
import { clusterNotCreated } from '../../state/declared.ts'
import { ensureClusterPki } from '../../state/pki/cluster-pki.ts'
import { exportedPair } from '../../state/pki/credentials.ts'
import { readSecretsKeys } from '../../state/pki/secrets-keys.ts'
import { readGenesis } from '../../state/store/etcd-records.ts'
import { keys } from '../../state/store/keys.ts'
import type { Administrator, ControlPlane } from '../control-plane.ts'
import { checkSeats, credentialsOf, openCheckContext, type SeatCluster } from './checks/checks.ts'
import { seatSettings } from './checks/settings.ts'
import { renewOn } from './follow.ts'
import { runTask } from './machine-task.ts'
import { seatRotation } from './rotate.ts'
import { surveySeats } from './survey.ts'

/** The control plane of a cluster whose masters have seats, and whose keys are in the state store. */
export function seatControlPlane(at: SeatCluster): ControlPlane {
  const { home, store, stop, cloud, declaration, cluster } = at
  const masters = async (): Promise<Machine[]> =>
    (await cloud.observe(cluster)).machines.filter(({ role }) => role === 'master')
  const running = async (): Promise<Machine[]> => (await masters()).filter(({ state }) => state === 'running')

  async function accessTo(machines: readonly Machine[]): Promise<EtcdAccess> {
    const { etcd, etcdCaPem, proxy } = await credentialsOf(at)
    return {
      names: ETCD_NAMES,
      identity: { ca: etcdCaPem, cert: etcd.certPem, key: etcd.keyPem, proxy },
      masters: machines
        .toSorted((one, other) => one.id.localeCompare(other.id))
        .map(({ id, address, userData }) => ({
          id,
          address,
          seat: userData?.seat,
          quotaBytes: userData?.settings?.etcdQuotaBytes,
        })),
    }
  }

  return {
    ...seatRotation(at),
    administrator: () => administratorOf(at),
    issueCertificate: (group, lastsMs, user) => exportedPair(at, cluster, group, lastsMs, user),
    async apiserver({ address }) {
      const { admin, caPem, proxy } = await credentialsOf(at)
      return {
        server: `https://${address}:${ports.apiserver}`,
        ca: caPem,
        cert: admin.certPem,
        key: admin.keyPem,
        proxy,
      }
    },
    etcdNames: ETCD_NAMES,
    etcdAccess: async () => accessTo(await masters()),
    async etcdStatus() {
      const context = await openCheckContext(at)
      const asked = ETCD_NAMES.map(async (etcd) =>
        memberStatuses(etcd, await context.etcd(etcd), declaration.cluster.spec.etcd[etcd].quotaBytes),
      )
      return (await Promise.all(asked).finally(() => context.close())).flat()
    },
    async createKeys() {
      // Machines read their CAs from the store as soon as they boot.
      await ensureClusterPki(store, cluster)
      await createBackupKey(at)
    },
    openCheckContext: () => openCheckContext(at),
    check: (options) => checkSeats(at, options),
    async readSettings(scope) {
      if ((await readGenesis(store, cluster, 'main'))?.phase !== 'formed')
        throw new Error('the cluster is still starting')
      const context = await openCheckContext(at)
      return seatSettings(store, context, scope).finally(() => context.close())
    },
    async checkUpgrade(version) {
      const problem = versionError(version)
      if (problem) throw new InvalidInputError(problem.message, [], problem.remedy)
      await checkReleased({ kubernetesVersion: version, cache: home.cache, stop })
      const machines = await running()
      if (machines.length > 0) await refuseOldEtcd(await accessTo(machines), version)
    },
    renewCertificates: (master, progress) => renewOn(cloud, master, progress),
    async backUp(etcd, manual) {
      const machines = await running()
      const master = machines.find((one) => !isLegacy(one)) ?? machines[0]
      if (master) return runTask(cloud, master, 'backup', { etcd, manual })
      throw new HoldfastError('no-machine-runs', `No master of ${cluster} is running`, {
        remedy: `Check \`holdfast get machines ${cluster}\`.`,
      })
    },
    lineage: () => readGenesis(store, cluster, 'main'),
    snapshotKeys: async () => (await readSecretsKeys(store, cluster))?.keys ?? [],
    surveyData: (request) => surveySeats(at, request),
  }
}

async function administratorOf(at: SeatCluster): Promise<Administrator> {
  const { cloud, cluster } = at
  const { endpoint } = await cloud.observe(cluster)
  if (!endpoint) throw clusterNotCreated(cluster)
  const { admin, caPem, proxy } = await credentialsOf(at)
  const { address, port, certificateName, dnsName } = endpoint
  return {
    server: `https://${address}:${port}`,
    ...(certificateName ? { certificateName } : {}),
    caPem,
    ...admin,
    proxy,
    lastingServer: dnsName && `https://${dnsName}:${port}`,
  }
}

/**
 * Backups are encrypted to this key. Machines that store backups outside `HOLDFAST_HOME` read it from the state store,
 * where the first key to be written is kept.
 */
async function createBackupKey({ home, store, report, cloud, cluster }: SeatCluster): Promise<void> {
  const key = keys.backupKey(cluster)
  const isElsewhere = (await cloud.backups(cluster)).location !== backupFolder(home).location
  if (isElsewhere && (await store.get(key))) return
  const pem = await announcedBackupKey(home, report, !(await readGenesis(store, cluster, 'main')))
  if (isElsewhere) await store.put(key, pem)
}

async function refuseOldEtcd(access: EtcdAccess, version: string): Promise<void> {
  const next = componentVersions(version).etcd
  const etcd = etcdMembers(access)
  for (const { machine, version: runs } of await etcd.versions().finally(() => etcd.close())) {
    const problem = etcdUpgradeError(runs, next)
    if (problem)
      throw new InvalidInputError(`${machine}: ${problem}`, [], 'Upgrade to an older Kubernetes first.')
  }
}
