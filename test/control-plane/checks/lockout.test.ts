import { expect, test } from 'vitest'
import { printChecks } from '../../../src/cli/print.ts'
import { withLockoutNamed } from '../../../src/control-plane/checks/lockout.ts'

const denied = (resource: string) => ({
  name: resource,
  title: `All ${resource}`,
  ok: false,
  reason: `${resource} is forbidden: User "admin" cannot list resource "${resource}": RBAC: clusterrole.rbac.authorization.k8s.io "cluster-admin" not found`,
})

test('a lost cluster-admin role is shown once, with its remedy', () => {
  const other = { name: 'etcd', title: 'etcd', ok: false, reason: 'no leader' }
  const checks = withLockoutNamed([denied('nodes'), other, denied('pods')])
  let text = ''
  const cli = {
    colours: { green: String, red: String, yellow: String },
    io: { out: (more) => (text += more) },
  }

  printChecks(cli, {}, { ok: false, checks }, '')

  expect(checks.map(({ name }) => name)).toEqual(['nodes', 'etcd', 'pods'])
  expect(text.match(/ NO .*/g)).toEqual([
    expect.stringContaining('component restart'),
    expect.stringContaining('no leader'),
  ])
})
