import { setTimeout as sleep } from 'node:timers/promises'
import { command } from '../../../../agent/command.ts'
import { readEtcdClientPki } from '../../../../agent/etcd/client-pki.ts'
import { printVerdict } from '../../../../agent/program.ts'
import { messageOf, succeeds } from '../../../../base/errors.ts'
import { type Voter, whyNeeded } from '../../../../core/quorum/may-reboot.ts'
import { type EtcdMember, etcdClient } from '../../../../kube/etcd/client.ts'
import { apiPortIn, hostIn } from '../../../../kube/kubeadm/static-pod.ts'
import { gatewayUnit } from '../../host/paths.ts'
import { rebootCommand } from '../../host/reboot-command.ts'
import { ownMember } from './etcd.ts'
import { releaseVip } from './other-pods.ts'
import { lockHolder, ownPause } from './own-state.ts'
import { adminApi } from './restart.ts'
import { isActive, ownManifests, restartApiserver } from './static-pods.ts'

/** Another master takes over the VIP within this time. */
const takeOverMs = 2_000
const timeoutMs = 5_000

/**
 * Moves this master's clients to the others while its network and etcd are still up, then reboots it. Otherwise its IP
 * could stay in the `kubernetes` Service, and the shutdown would wait up to a minute for the apiserver's watches.
 */
export async function rebootMaster(): Promise<void> {
  const hasGateway = await isActive(gatewayUnit)
  const units = [...(hasGateway ? [gatewayUnit] : []), 'kubelet']
  try {
    await command('systemctl', ['stop', ...units])
    await releaseVip()
    if (hasGateway) await sleep(takeOverMs)
    // kubelet is stopped, so the apiserver stays down.
    await restartApiserver()
    const [program, ...words] = rebootCommand(units)
    await command(program, words)
  } catch (error) {
    await command('systemctl', ['start', ...units])
    throw error
  }
}

/** For reboot tools such as kured. Exits with 0 only if the API stays available without this host. */
export async function answerMayReboot(): Promise<void> {
  const reason = await prepareReboot().catch(messageOf)
  if (reason === undefined) printVerdict(true, 'This host may reboot.')
  else printVerdict(false, `This host must not reboot: ${reason}`)
}

/** Transfers etcd leadership away from this host. @returns the reason, if the host must stay up */
async function prepareReboot(): Promise<string | undefined> {
  const { etcd, 'kube-apiserver': apiserver } = ownManifests()
  if (!etcd && !apiserver) return undefined
  const pause = await ownPause()
  if (pause) return pause
  if (await lockHolder()) return 'a drill is running'
  const own = await ownMember()
  const [{ memberId }, { members }] = await Promise.all([own.status(), own.memberList()])
  const voters = await Promise.all(members.filter(({ isLearner }) => !isLearner).map(observeVoter))
  const self = voters.find(({ id }) => id === memberId)
  const reason = self ? whyNeeded(voters, self.name) : 'its etcd member is not a voter yet'
  const replacement = voters.find((one) => one !== self && one.serves && one.isReady)
  if (!reason && replacement && (await own.status()).leaderId === memberId)
    await own.moveLeader(replacement.id)
  return reason
}

/** A master's load balancer passes other nodes' connections through to its local apiserver. */
async function observeVoter({
  id,
  name,
  clientUrls: [url = ''],
}: EtcdMember): Promise<Voter & { id: string }> {
  if (!url) return { id, name: id, serves: false, isReady: false }
  const api = await adminApi(`https://${hostIn(url)}:${apiPortIn(ownManifests())}`)
  const member = etcdClient({ ...(await readEtcdClientPki()), endpoints: [url], timeoutMs })
  const [serves, isReady] = await Promise.all([
    succeeds(member.memberList({ linearizable: true })),
    succeeds(api.rawGet('/readyz')),
  ])
  api.close()
  member.close()
  return { id, name, serves, isReady }
}
