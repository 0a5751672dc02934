import { expect } from 'vitest'
import { sh, withEtcdctl } from '../../e2e/support/administrator.ts'
import type { hostBed } from '../../e2e/support/host-bed.ts'
import { votersOf } from '../../e2e/support/pool.ts'
import type { TestHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'

export const saveSnapshot = (master: TestHost) =>
  withEtcdctl(
    master,
    'etcdctl snapshot save /root/snapshot.db; cp /proc/$pid/root/usr/local/bin/etcdutl /root',
  )

/** Exchanges the data of the master's static pod. */
export async function restoreSnapshot(master: TestHost, ...flags: string[]): Promise<void> {
  const script = `
cd /var/lib/etcd; /root/etcdutl snapshot restore /root/snapshot.db --data-dir=restored "$@"
pkill -STOP -x etcd; rm -r member; mv restored/member .; rmdir restored; pkill -KILL -x etcd`
  await sh(master, script, ...flags)
}

export async function untilAlone(master: TestHost): Promise<void> {
  await eventually('it is alone', 120_000, async () =>
    expect(Object.keys(await votersOf(master))).toHaveLength(1),
  )
}

export async function expectRefusal(bed: ReturnType<typeof hostBed>): Promise<void> {
  const { code, said } = await bed.start(['update', 'cluster', 'farm', '--yes'])
  console.log(said)
  expect(said).toContain('run different etcd clusters')
  expect(code).not.toBe(0)
}
