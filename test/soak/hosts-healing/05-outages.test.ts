import { expect, test } from 'vitest'
import { sh } from '../../e2e/support/administrator.ts'
import { call } from '../../e2e/support/client.ts'
import { outageBed } from '../../e2e/support/no-harm.ts'
import { eventually } from '../../e2e/support/wait.ts'

/** Outages of disks, hosts and the runtime. */
const { farm, withstand } = outageBed()
const timeout = 900_000

test('a stopped containerd', { timeout }, () => withstand(['a stopped containerd']))

test('kubeadm on the spare: no connection reaches its empty cluster', { timeout }, () =>
  withstand(['kubeadm on the spare'], {
    // A new apiserver gets its full share of connections after a minute.
    lastsMs: 45_000,
    async during(said, { spare }) {
      const path = `/api/v1/nodes/${spare.name}`
      for (const host of farm.bed.hosts) {
        const inside = `for n in $(seq 12); do kubectl --kubeconfig=/etc/kubernetes/admin.conf get --raw=${path} >/dev/null; done`
        await sh(host, inside)
        const outside = { ...farm.client, server: `https://${host.address}:6443` }
        for (let count = 0; count < 12; count++) expect((await call(outside, 'GET', path)).status).toBe(200)
      }
      expect(said).toContain('closed its API port')
      expect(said).toContain('3 of 3 voters')
    },
    after: ({ spare }) =>
      eventually('the port is open', 20_000, async () =>
        expect(await sh(spare, 'nft list tables')).not.toContain('holdfast-stray'),
      ),
  }),
)

test('a full etcd: healing reports that it is suspended', { timeout }, () =>
  withstand(['a full etcd'], { during: (said) => expect(said).toContain('etcd is full, so healing') }),
)

test('read-only disks', { timeout }, () => withstand(['read-only disks']))

test('full disks', { timeout }, () => withstand(['full disks']))

test('hosts that boot at different speeds', { timeout }, () =>
  withstand(['hosts that boot at different speeds']),
)

test('late disks: they are not mistaken for lost ones', { timeout }, () =>
  withstand(['late disks'], {
    lastsMs: 15_000,
    async during(_, { masters }) {
      const { code, said } = await farm.bed.start(['recover', 'farm'])
      expect.soft(said).toContain('/var/lib/etcd is not mounted')
      expect.soft(code).not.toBe(0)
      expect(await sh(masters[0], 'ls -A /var/lib/etcd')).toBe('')
    },
  }),
)

test('disks that are minutes late: the apiservers do not wait for their back-off', { timeout }, () =>
  withstand(['late disks'], {
    // By then kubelet waits 160 s.
    lastsMs: 270_000,
    async after({ masters }) {
      for (const host of masters.slice(0, 2)) {
        expect(await sh(host, 'journalctl --boot --unit=holdfast-agent')).toContain('member serves again')
        expect(await sh(host, 'nft list tables')).not.toContain('holdfast-hurry')
      }
    },
  }),
)
