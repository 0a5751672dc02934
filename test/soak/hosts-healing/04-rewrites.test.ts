import { expect, test } from 'vitest'
import { sh } from '../../e2e/support/administrator.ts'
import { kubeletRestartsOn, outageBed } from '../../e2e/support/no-harm.ts'
import { eventually } from '../../e2e/support/wait.ts'

/** Outages from files that people and their tools change. */
const { withstand } = outageBed()
const timeout = 900_000

test(
  'flags that hide healthy programs kill none, a stopped kubelet is restarted once, and a deleted key is replaced',
  { timeout },
  () =>
    withstand(
      [
        'a rewritten --bind-address',
        'a rewritten kubelet flag',
        'a restarted containerd',
        'a deleted apiserver key',
        'a stopped kubelet',
      ],
      {
        // An apiserver has four minutes to start.
        lastsMs: 255_000,
        async during(said, { masters }) {
          expect(said).toContain('--bind-address')
          expect(await kubeletRestartsOn(masters[0])).toBe(1)
          for (const master of masters) await sh(master, 'test -s /etc/kubernetes/pki/apiserver.key')
        },
      },
    ),
)

test('a missing image and an offline CA key: the certificates are renewed once it is back', {
  timeout,
}, () => {
  // The case before makes all masters renew at once.
  const beganAt = Math.floor(Date.now() / 1000)
  return withstand(['a scheduler image that does not exist', 'an offline CA key'], {
    lastsMs: 75_000,
    during: (said) => expect(said).toContain('pki/ca.key is missing'),
    async after({ masters }) {
      const renewed = `journalctl --since=@${beganAt} --unit=holdfast-agent --output=short-unix | grep 'CertificatesRenewed'`
      const times = await eventually('all have renewed', 400_000, () =>
        Promise.all(masters.map(async (master) => Number.parseFloat(await sh(master, renewed)))),
      )
      const [first, second, third] = times.toSorted()
      expect(Math.min(second - first, third - second), 'seconds between two masters').toBeGreaterThan(10)
    },
  })
})

test('certificates that are not valid yet', { timeout }, () =>
  withstand(['certificates that are not valid yet'], { lastsMs: 20_000 }),
)

test.each(['a bad kubelet flag', 'a bad apiserver flag'] as const)('%s on all masters', { timeout }, (name) =>
  withstand([name]),
)
