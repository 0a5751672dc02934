import { expect, test } from 'vitest'
import { sh } from '../../e2e/support/administrator.ts'
import { outageBed } from '../../e2e/support/no-harm.ts'
import { eventually } from '../../e2e/support/wait.ts'

/** Outages from files that people and their tools change. */
const { withstand } = outageBed()
const timeout = 900_000

test('an offline CA key: the certificates are renewed once it is back', { timeout }, () =>
  withstand('an offline CA key', {
    lastsMs: 75_000,
    during: (said) => expect(said).toContain('pki/ca.key is missing'),
    async after({ masters }) {
      const renewed = "journalctl --unit=holdfast-agent --output=short-unix | grep 'CertificatesRenewed'"
      const times = await eventually('all have renewed', 400_000, () =>
        Promise.all(masters.map(async (master) => Number.parseFloat(await sh(master, renewed)))),
      )
      const [first, second, third] = times.toSorted()
      expect(Math.min(second - first, third - second), 'seconds between two masters').toBeGreaterThan(10)
    },
  }),
)

test('a deleted apiserver key is replaced, and no apiserver is restarted', { timeout }, () =>
  withstand('a deleted apiserver key', {
    // The agent looks once a minute, and acts if it finds the same twice.
    lastsMs: 135_000,
    during: (_, { masters }) =>
      Promise.all(masters.map((master) => sh(master, 'test -s /etc/kubernetes/pki/apiserver.key'))),
  }),
)

test('a scheduler image that does not exist', { timeout }, () =>
  withstand('a scheduler image that does not exist'),
)

test('a rewritten kubelet flag', { timeout }, () =>
  withstand('a rewritten kubelet flag', { lastsMs: 30_000 }),
)

test('a bad kubelet flag', { timeout }, () => withstand('a bad kubelet flag'))

test('a bad apiserver flag', { timeout }, () => withstand('a bad apiserver flag'))

test('a rewritten --bind-address is reported, and no apiserver is killed', { timeout }, () =>
  withstand('a rewritten --bind-address', {
    // An apiserver has four minutes to start.
    lastsMs: 255_000,
    during: (said) => expect(said).toContain('--bind-address'),
  }),
)

test('certificates that are not valid yet', { timeout }, () =>
  withstand('certificates that are not valid yet', { lastsMs: 20_000 }),
)
