import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { until } from '../../../base/until.ts'
import { type MemberFlags, memberFlags } from '../../../kube/etcd/member-flags.ts'
import { podName, renderEtcdPod } from '../../../kube/etcd/static-pod.ts'
import type { EtcdName } from '../../../spec/types.ts'
import { command } from '../../command.ts'
import { folders } from '../../context.ts'
import { readIfThere, writeIfChanged } from '../../files.ts'
import { etcdHostsFile } from '../../node/hosts-file.ts'
import { type EndOptions, endStaticPod, hasManifest, manifestOf } from '../../static-pod.ts'

const bootstrapUnit = (etcd: EtcdName): string => `holdfast-found-${etcd}`
const unitFile = (etcd: EtcdName): string => `/run/systemd/transient/${bootstrapUnit(etcd)}.service`
const manifest = (etcd: EtcdName): string => manifestOf(podName(etcd))

/** How etcd runs on this machine. It is read from the system, so that a restarted agent knows it too. */
export async function runningAs(etcd: EtcdName): Promise<'no' | 'founding' | 'pod'> {
  if (hasManifest(podName(etcd))) return 'pod'
  // systemd keeps the file of a transient unit while the unit is loaded, so no process is needed to find out.
  const founding = await readIfThere(unitFile(etcd))
  return founding === undefined ? 'no' : 'founding'
}

/**
 * Runs etcd once, outside of Kubernetes, until the cluster is recorded as formed. A static pod never has
 * `--initial-cluster-state=new`, so a restart with a lost disk cannot bootstrap a second cluster.
 */
export const startBootstrap = (member: MemberFlags): Promise<void> =>
  // Nothing is served yet, so an early election does no harm. The default takes one to two seconds.
  startUnit({ ...member, initialState: 'new' }, ['--heartbeat-interval=20', '--election-timeout=200'])

const smallSnapshot = { maxBytes: 256 * 2 ** 20, timeoutMs: 15_000, everyMs: 50 }

/** A leader sends a snapshot if its data was restored, or once it has compacted its log, after 100 entries. Pure. */
export const getsSmallSnapshot = (
  { applied, sizeBytes }: { applied: number; sizeBytes: number },
  { generation }: { generation: number },
): boolean => (generation > 1 || applied > 110) && sizeBytes <= smallSnapshot.maxBytes

/**
 * Runs a new learner outside of Kubernetes until it has stored the leader's snapshot. A starting member proposes its own
 * name, and serves only after it has applied that entry. The snapshot often contains the entry already, and the member
 * then waits for a timeout of seven seconds (`publishV3` in etcd's server/etcdserver/server.go). Its next start, as a
 * pod, needs no snapshot. If this fails or times out, the pod gets the snapshot itself.
 */
export async function receiveSnapshot(member: MemberFlags): Promise<void> {
  await startUnit({ ...member, initialState: 'existing' })
  await until(async () => {
    const names = await readdir(join(member.dataDir, 'member/snap')).catch((): string[] => [])
    const has = (ending: string): boolean => names.some((name) => name.endsWith(ending))
    // etcd renames the received database once the snapshot is recorded in its WAL.
    return (has('.snap') && !has('.snap.db')) || (await runningAs(member.etcd)) === 'no'
  }, smallSnapshot)
}

async function startUnit(member: MemberFlags, extraFlags: readonly string[] = []): Promise<void> {
  await command('systemd-run', [
    `--unit=${bootstrapUnit(member.etcd)}`,
    '--collect',
    '--quiet',
    '--property=LimitNOFILE=65536',
    // The process exits before garbage collection would pay off.
    '--setenv=GOGC=off',
    // On SIGTERM, a leader tries to transfer leadership for seven seconds, while all the others are stopping too.
    // Everything acknowledged is already on disk.
    '--property=KillSignal=SIGKILL',
    '/opt/holdfast/bin/etcd',
    ...memberFlags(member),
    ...extraFlags,
  ])
}

/** @throws HostCommandError if it does not stop: two processes must never share a data directory. */
async function stopBootstrap(etcd: EtcdName): Promise<void> {
  if ((await readIfThere(unitFile(etcd))) === undefined) return
  await command('systemctl', ['stop', bootstrapUnit(etcd)], { timeoutMs: 30_000 })
}

/** Stops the bootstrap process first, because two processes must never share a data directory. */
export async function startPod(
  member: MemberFlags,
  image: string,
  hostDataDir: string,
  adjust: (manifest: string) => Promise<string>,
): Promise<void> {
  await stopBootstrap(member.etcd)
  const pod = renderEtcdPod({
    image,
    member: { ...member, initialState: 'existing' },
    hostDataDir,
    hostPkiDir: folders.etcdPki,
    hostsFile: etcdHostsFile,
  })
  await writeIfChanged(manifest(member.etcd), await adjust(pod))
}

/**
 * Stops the member and, for `main`, the local apiserver first. Without etcd, that apiserver takes a minute for each
 * request, and kubelet queries it before it starts or stops any static pod. So etcd would end up waiting for itself.
 * @throws HoldfastError `static-pod-not-ended`
 */
export async function stopEtcd(etcd: EtcdName, options: EndOptions = {}): Promise<void> {
  await stopBootstrap(etcd)
  if (etcd === 'main') await endStaticPod('kube-apiserver', { kill: true })
  await endStaticPod(podName(etcd), options)
}
