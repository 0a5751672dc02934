import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { certificatesIn } from '../../../src/state/pki/certificates.ts'
import { keyIdIn } from '../../../src/state/pki/token-keys.ts'
import { sh, withEtcdctl } from '../../e2e/support/administrator.ts'
import { call, ensure, get, type Target, targetIn } from '../../e2e/support/client.ts'
import { expectReporting, hostBed } from '../../e2e/support/host-bed.ts'
import { runAt } from '../../e2e/support/operator.ts'
import { untilMasters } from '../../e2e/support/pool.ts'
import type { TestHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

/** Three masters and a spare that Holdfast created. */
const bed = hostBed('abcd')
const { start, run, host } = bed
const timeout = 1_800_000
const core = '/api/v1/namespaces/default'
const rotate = (keys: string) => ['certs', `rotate-${keys}`, 'farm', '--yes']

/** A rotation may take longer than other commands. */
async function rotated(keys: string): Promise<void> {
  const { code, said } = await runAt(bed.computer, rotate(keys), { timeoutMs: timeout })
  expect(code, said).toBe(0)
}

let former: Target
let admin: Target
let oldToken: string
let backup: { id: string; uuid: string }

const through = ({ address }: TestHost, client: Omit<Target, 'server'> = admin): Target => ({
  ...client,
  server: `https://${address}:6443`,
})

const readAdmin = async (): Promise<Target> =>
  through(host('a'), targetIn(await host('a').host.readFile('/etc/kubernetes/admin.conf')))

const statusesOf = (client: Omit<Target, 'server'>): Promise<number[]> =>
  Promise.all(
    [...'abc'].map(async (letter) => (await call(through(host(letter), client), 'GET', '/api')).status),
  )

const dataOf = async (path: string) => (await get<{ data: Record<string, string> }>(admin, path)).data

const tokenInSecret = async (): Promise<string> => atob((await dataOf(`${core}/secrets/lasting`)).token)

const keyOfSecret = (): Promise<string> =>
  withEtcdctl(
    host('a'),
    'etcdctl get /registry/secrets/default/lasting | grep -aoE "secretbox:v1:key-[0-9a-f]+"',
  )

async function oldTokensAreRefused(): Promise<void> {
  const { ca } = admin
  expect(await statusesOf({ ca, token: oldToken })).toEqual([401, 401, 401])
  await eventually('the Secret has a token that works', 60_000, async () =>
    expect(await statusesOf({ ca, token: await tokenInSecret() })).toEqual([200, 200, 200]),
  )
}

async function oldAuthoritiesAreRefused(): Promise<void> {
  const ca = certificatesIn(String(admin.ca))
  const chain = await host('a').host.readFile('/etc/kubernetes/pki/apiserver.crt')
  const cert = Buffer.from([former.cert, ...certificatesIn(chain).slice(1)].join(''))
  expect(await statusesOf({ ca: admin.ca, cert, key: former.key })).toEqual([401, 401, 401])
  const trusted = await dataOf('/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication')
  expect(certificatesIn(trusted['client-ca-file'])).toEqual(ca)
  expect(certificatesIn(trusted['requestheader-client-ca-file'])).toHaveLength(1)
  const { kubeconfig } = await dataOf('/api/v1/namespaces/kube-public/configmaps/cluster-info')
  expect(kubeconfig).toContain(btoa(ca.join('')))
}

beforeAll(async () => {
  const hosts = bed.hosts.map(({ name, ssh }, at) => ({ name, role: at < 3 ? 'master' : 'spare', ...ssh }))
  const spec = {
    hosts,
    addons: { storage: false, metricsServer: false },
    repair: { after: '30s', boot: '30s' },
  }
  const file = await bed.declare(spec)
  await run(['create', '-f', file, '--accept-new-host-keys'])
  await run(['update', 'cluster', 'farm', '--yes'])
  former = admin = await readAdmin()
  await ensure(admin, '/apis/rbac.authorization.k8s.io/v1/clusterrolebindings', {
    metadata: { name: 'writer' },
    roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'cluster-admin' },
    subjects: [{ kind: 'ServiceAccount', namespace: 'default', name: 'default' }],
  })
  await ensure(admin, `${core}/secrets`, {
    metadata: { name: 'lasting', annotations: { 'kubernetes.io/service-account.name': 'default' } },
    type: 'kubernetes.io/service-account-token',
  })
  oldToken = await eventually('a token', 30_000, tokenInSecret)
  ;[backup] = JSON.parse(await run(['backup', 'create', 'farm', '--output=json']))
})

test('Secrets get a new key, but not while the spare has another file', { timeout }, async () => {
  const [before, file] = [await keyOfSecret(), '/etc/kubernetes/apiserver/encryption.json']
  await sh(host('d'), `cp -p ${file} /root/kept; sed -i s/secretbox/aescbc/ ${file}`)
  expect(await start(rotate('secrets-key'))).toMatchObject({
    code: 2,
    said: expect.stringContaining('host-d'),
  })
  await sh(host('d'), `cp -p /root/kept ${file}`)

  await rotated('secrets-key')

  expect(await keyOfSecret()).not.toBe(before)
  expect(await tokenInSecret()).toBe(oldToken)
})

test('the key for service accounts is replaced', { timeout }, async () => {
  await rotated('service-account-key')

  await oldTokensAreRefused()
  const files = '/var/lib/kubelet/pods/*/volumes/kubernetes.io~projected/*/token'
  const ofPods = (await sh(host('d'), `for f in ${files}; do cat $f; echo; done`)).trim().split('\n')
  expect(new Set(ofPods.map(keyIdIn))).toEqual(new Set([keyIdIn(await tokenInSecret())]))
})

test('the CAs are replaced although the command is killed, and a pod that knows the old one keeps writing', {
  timeout,
}, async () => {
  const pod = through(host('c'), { ca: former.ca, token: await tokenInSecret() })
  const writer = await startWriter(pod, 20_000, { retriesOnce: true })

  // The second master's task has begun to reissue its certificates by then.
  const killed = await runAt(bed.computer, rotate('ca'), {
    timeoutMs: timeout,
    env: { HOLDFAST_PROGRESS: 'json' },
    onLine: (line, kill) => line.includes('kube-scheduler on host-b') && setTimeout(kill, 10_000),
  })
  expect(killed.code, killed.said).toBeNull()
  expect((await start(['validate', 'cluster', 'farm'])).said).toContain('rotate-ca --yes')
  expect(await start(rotate('secrets-key'))).toMatchObject({ code: 2 })
  expect(await run(['certs', 'rotate-ca', 'farm'])).toContain('1. Reissue')
  await rotated('ca')

  admin = await readAdmin()
  expect(await writer.stop()).toMatchObject({ lost: [], failures: [] })
  await oldAuthoritiesAreRefused()
  await expectReporting(admin)
  for (const one of bed.hosts) {
    const read = "sed -n 's/.*certificate-authority-data: //p' /etc/kubernetes/kubelet.conf | base64 -d"
    expect(certificatesIn(await sh(one, read)), one.name).toEqual(certificatesIn(String(admin.ca)))
    expect(await sh(one, 'grep -rl holdfast-signing-ca /etc/kubernetes || :'), one.name).toBe('')
  }
  expect(JSON.parse(await run(['update', 'cluster', 'farm', '--output=json']))).toMatchObject({ steps: [] })
})

test('kubeadm renews the certificates, and the agent puts the link to the old CA back', async () => {
  await sh(host('a'), 'kubeadm certs renew all')

  await eventually('the apiserver sends it', 90_000, async () => {
    expect(certificatesIn(await host('a').host.readFile('/etc/kubernetes/pki/apiserver.crt'))).toHaveLength(2)
    expect(await statusesOf({ ...admin, ca: former.ca })).toEqual([200, 200, 200])
  })
})

test('a backup from before restores without the operator’s key, and brings no old key back', {
  timeout,
}, async () => {
  const [{ uuid }] = JSON.parse(await run(['backup', 'create', 'farm', '--output=json']))
  await rm(join(bed.computer, 'backup.key'))

  await run(['etcd', 'restore', backup.id, '--cluster=farm', '--yes', '--no-backup'])

  expect(uuid).toBe(backup.uuid)
  await oldAuthoritiesAreRefused()
  await oldTokensAreRefused()
})

test('the spare takes a dead master’s place', async () => {
  await killMachine(bed.home, host('b').machine)

  await untilMasters(admin, [...'acd'].map(host))
})
