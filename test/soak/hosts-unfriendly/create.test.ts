import { expect, test } from 'vitest'
import { sh } from '../../e2e/support/administrator.ts'
import { hostBed } from '../../e2e/support/host-bed.ts'
import { makeBare } from '../../e2e/support/plain-host.ts'
import { restartHost } from '../../e2e/support/ssh-hosts.ts'
import {
  proxiedRequests,
  withFirewalld,
  withLoginProxy,
  withNoexec,
  withoutTar,
} from '../../e2e/support/unfriendly.ts'

const bed = hostBed('ab', 'unfriendly')
const { host, run } = bed

test('a cluster is created behind a proxy, with a worker that has neither Kubernetes nor tar', async () => {
  await host('b').host.run(['sh', '-c', makeBare])
  await withFirewalld(bed.hosts, ['4789/udp'])
  for (const trait of [withLoginProxy, withNoexec, withoutTar]) await trait(bed.hosts)
  // A /var that was mounted after the boot would look as if it were mounted by hand.
  await restartHost(bed.home, host('a'))
  const spec = {
    hosts: bed.hosts.map(({ name, ssh }, at) => ({ name, role: at === 0 ? 'master' : 'node', ...ssh })),
    networking: { podCidr: '10.244.0.0/16' },
    addons: { storage: false, metricsServer: false },
  }
  const file = await bed.declare(spec)

  await run(['create', '-f', file, '--accept-new-host-keys'])
  await run(['update', 'cluster', 'farm', '--yes'])

  await run(['validate', 'cluster', 'farm', '--wait=2m'])
  await run(['export', 'kubeconfig', 'farm'])
  expect(await sh(host('a'), 'cat /etc/kubernetes/manifests/*')).not.toMatch(/_proxy/i)
  expect(await proxiedRequests(bed.hosts)).toEqual([])
})
