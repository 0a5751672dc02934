import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { kubernetes } from '../../../src/base/constants.ts'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { kubectl, sh, stateOf } from '../../e2e/support/administrator.ts'
import { nodes, type Target, targetIn } from '../../e2e/support/client.ts'
import { convertTo, hostBed } from '../../e2e/support/host-bed.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { makeOlder, olderVersion } from '../../e2e/support/older-version.ts'
import { runAt } from '../../e2e/support/operator.ts'
import { untilMasters } from '../../e2e/support/pool.ts'
import { restartHost, type TestHost } from '../../e2e/support/ssh-hosts.ts'
import {
  type Mirror,
  proxiedRequests,
  withFirewalld,
  withLoginProxy,
  withMirror,
  withNoexec,
  withoutTar,
} from '../../e2e/support/unfriendly.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

const bed = hostBed('abcd', 'unfriendly')
const { host, run, start } = bed
const validate = ['validate', 'cluster', 'shop', '--quick']
let client: Target
let mirror: Mirror
let env: Record<string, string>

beforeAll(async () => {
  await Promise.all([withFirewalld([...'acd'].map(host)), withFirewalld([host('b')], [], 'worker')])
  env = await withLoginProxy(bed.hosts)
  await withNoexec(bed.hosts)
  await withoutTar(bed.hosts)
  mirror = await withMirror(bed.home, bed.hosts)
  // The administrator's kubeadm copies the proxy into the control plane and kube-proxy.
  const loggedIn = (one: TestHost): TestHost => ({
    ...one,
    host: { ...one.host, run: (words, options) => one.host.run(words, { env, ...options }) },
  })
  client = targetIn(await kubeadmCluster(bed.hosts.map(loggedIn)))
  await run(bed.adoption())
  return mirror.close
})

test('convert reports every obstacle before it changes anything, and its remedies work', async () => {
  await sh(host('a'), 'mv /usr/sbin/nft /root')
  await sh(host('d'), 'mount --rbind /opt /opt; mount -o remount,bind,noexec /opt')
  const before = await stateOf(host('a'), bed.hosts)

  const { code, said } = await start(convertTo('abc'))

  console.log(said)
  expect(code).toBe(2)
  expect(await stateOf(host('a'), bed.hosts)).toEqual(before)
  expect(said).toContain('host-a is missing nft')
  expect(said).toContain('host-d cannot run binaries')
  expect(said).toMatch(/kubectl .* host-a .* \/etc\/environment/)
  expect(said).toContain('kube-proxy would use its proxy')

  await sh(host('a'), 'mv /root/nft /usr/sbin')
  await sh(host('d'), 'mount -o remount,bind,exec /opt')
  await sh(host('b'), /On host-b, run `(.*?)`/.exec(said)?.[1] ?? 'false')
  const kubeProxy = ['--namespace=kube-system', 'daemonset/kube-proxy']
  await kubectl(host('a'), 'set', 'env', ...kubeProxy, `NO_PROXY=${env['NO_PROXY']},api.shop.internal`)
  await kubectl(host('a'), 'rollout', 'status', ...kubeProxy)
})

test('one master becomes three, with images from the mirror', async () => {
  await run(convertTo('abc'))

  await untilMasters(client, [...'abc'].map(host))
  expect(mirror.pulls).toContain('host-b kube-scheduler')
  await run(['backup', 'create', 'shop'])
  expect(await run([...validate, '--wait=2m'])).toMatch(/other apiservers +yes +host-a, host-b, host-c/)
  expect(await proxiedRequests(bed.hosts)).toEqual([])
})

test('validate notices a lost redirect, and the agent restores it', async () => {
  await sh(
    host('a'),
    'systemctl stop holdfast-agent; firewall-cmd --reload; nft delete table ip holdfast-api',
  )
  expect((await start(validate)).said).toMatch(/host-a is missing .* holdfast-api/)

  await sh(host('a'), 'systemctl start holdfast-agent')
  await sh(host('b'), 'nft flush table ip holdfast-api')

  for (const letter of 'ab')
    await eventually('the redirect is back', 30_000, () =>
      sh(host(letter), 'nft list table ip holdfast-api | grep -q tproxy'),
    )
})

test('a spare replaces a dead master, which returns as the spare', async () => {
  const [{ cluster }] = JSON.parse(await run(['get', 'cluster', 'shop', '--output=json']))
  const file = join(bed.computer, 'shop.yaml')
  const repair = { after: '30s', boot: '30s' }
  await writeFile(file, JSON.stringify({ ...cluster, spec: { ...cluster.spec, repair } }))
  await run(['replace', '-f', file])
  await run(['host', 'convert', 'shop', '--spares=host-d', '--yes'])
  const writer = await startWriter(client, 10_000)

  await killMachine(bed.home, host('c').machine)
  await untilMasters(client, [...'abd'].map(host))

  expect((await writer.stop()).lost).toEqual([])
  await restartHost(bed.home, host('c'))
  const isSpare = async () =>
    expect((await start(validate)).said).toMatch(/Self-healing is ready +yes +spare: host-c/)
  await eventually('host-c is the spare', 240_000, isSpare, 5_000)
})

test("an upgrade keeps the control plane's proxy, and sends nothing to it", {
  timeout: 1_200_000,
}, async () => {
  const versions = async () =>
    new Set((await nodes(client)).map(({ status }) => status.nodeInfo.kubeletVersion))
  await makeOlder(bed.hosts)
  await untilMasters(client, [...'abd'].map(host))
  await eventually('a node is older', 60_000, async () =>
    expect(await versions()).toContain(`v${olderVersion}`),
  )

  const { code, said } = await runAt(bed.computer, ['upgrade', 'cluster', 'shop', '--yes'], {
    timeoutMs: 900_000,
  })

  expect(code, said).toBe(0)
  expect(await versions()).toEqual(new Set([`v${kubernetes.defaultVersion}`]))
  for (const letter of 'abd')
    expect(await sh(host(letter), 'cat /etc/kubernetes/manifests/kube-apiserver.yaml')).toContain(
      env['HTTPS_PROXY'],
    )
  await run([...validate, '--wait=2m'])
  expect(await proxiedRequests(bed.hosts)).toEqual([])
})
