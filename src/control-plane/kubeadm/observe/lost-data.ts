import type { Host } from '../../../base/exec/host.ts'
import type { HostNode } from '../../../core/plan/host-node.ts'
import { dataFolderIn, flagIn, type Manifests } from '../manifests/static-pod.ts'

/** Prints whether etcd has a write-ahead log, and the end of its latest output. */
const script = `
[ -e "$1" ] || echo no-wal
tail -n 50 "$(ls -t /var/log/pods/kube-system_etcd-*/etcd/*.log 2>/dev/null | head -n 1)" 2>/dev/null || :`

/**
 * Without data, etcd recreates its other folders and exits. Only a member whose manifest lists exactly the present members
 * gets further: it begins an empty log, and panics at the leader's first heartbeat.
 */
const signsOfLoss = /^no-wal$|tocommit\(\d+\) is out of range \[lastIndex\(0\)\]/m

/**
 * If data vanishes while kubelet runs, etcd's manifest stays. Such a member counts like one whose manifest was set aside at
 * boot, so that it can join again.
 */
export async function noticeLostData(node: HostNode, pods: Manifests, host: () => Host): Promise<HostNode> {
  const isSilent = node.memberFault && node.manifests.includes('etcd') && !node.stopped?.length
  if (!isSilent || flagIn(pods, 'etcd', 'wal-dir')) return node
  const { stdout } = await host()
    .run(['sh', '-c', script, 'sh', `${dataFolderIn(pods)}/member/wal`], { timeoutMs: 5_000 })
    .catch(() => ({ stdout: '' }))
  if (!signsOfLoss.test(stdout)) return node
  return { ...node, manifests: node.manifests.filter((name) => name !== 'etcd') }
}
