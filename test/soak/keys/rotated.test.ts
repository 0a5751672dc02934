import { dirname } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { certificatesIn } from '../../../src/state/pki/certificates.ts'
import { keyIdIn } from '../../../src/state/pki/token-keys.ts'
import { call, ensure, get, remove, type Target, targetOf } from '../../e2e/support/client.ts'
import { nothingLost } from '../../e2e/support/expectations.ts'
import { askJson, killAt, mustRun } from '../../e2e/support/holdfast.ts'
import { inside, inventory, machinesOf } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { worksAfterRestore } from '../../e2e/support/restored.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

const limitMs = 700_000
const timeout = 1_200_000
const core = '/api/v1/namespaces/default'
const admin = () => targetOf(clusterName)

let backup: Backup
let former: Target
let oldToken: string
/** Every authority that an apiserver ever sent, and that a thief could add to a chain. */
const sent = new Set<string>()

async function tokenInSecret(): Promise<string> {
  const { data } = await get<{ data: { token: string } }>(admin(), `${core}/secrets/lasting`)
  return Buffer.from(data.token, 'base64').toString()
}

/** By each apiserver. */
async function statusesOf(client: Omit<Target, 'server'>): Promise<number[]> {
  const servers = (await machinesOf('master')).map(({ address }) => `https://${address}:6443`)
  return Promise.all(servers.map(async (server) => (await call({ ...client, server }, 'GET', '/api')).status))
}

async function oldTokensAreRefused(): Promise<void> {
  const { ca } = admin()
  expect(await statusesOf({ ca, token: oldToken })).toEqual([401, 401, 401])
  await eventually('the Secret has a token that works', 60_000, async () =>
    expect(await statusesOf({ ca, token: await tokenInSecret() })).toEqual([200, 200, 200]),
  )
}

async function oldAuthoritiesAreRefused(): Promise<void> {
  const { ca } = admin()
  const chain = [former.cert, ...sent].join('')
  expect(await statusesOf({ ca, cert: chain, key: former.key })).toEqual([401, 401, 401])
  const path = '/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication'
  const { data } = await get<{ data: Record<string, string> }>(admin(), path)
  expect(certificatesIn(data['client-ca-file'])).toEqual(certificatesIn(String(ca)))
  expect(certificatesIn(data['requestheader-client-ca-file'])).toHaveLength(1)
  for (const machine of (await inventory()).machines) {
    const read = "sed -n 's/.*certificate-authority-data: //p' /etc/kubernetes/kubelet.conf | base64 -d"
    expect(certificatesIn(await inside(machine, read)), machine.id).toEqual(certificatesIn(String(ca)))
  }
}

const podRights = '/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/writer'

/** Knows the present authority and has a token, like a pod. */
async function podLike(admin: Target): Promise<Target> {
  const accounts = '/api/v1/namespaces/default/serviceaccounts'
  await ensure(admin, accounts, { apiVersion: 'v1', kind: 'ServiceAccount', metadata: { name: 'writer' } })
  await ensure(admin, dirname(podRights), {
    apiVersion: 'rbac.authorization.k8s.io/v1',
    kind: 'ClusterRoleBinding',
    metadata: { name: 'writer' },
    roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'cluster-admin' },
    subjects: [{ kind: 'ServiceAccount', name: 'writer', namespace: 'default' }],
  })
  const { body } = await call(admin, 'POST', `${accounts}/writer/token`, {
    apiVersion: 'authentication.k8s.io/v1',
    kind: 'TokenRequest',
    spec: { expirationSeconds: 7200 },
  })
  const { server, ca } = admin
  return { server, ca, token: JSON.parse(body).status.token }
}

beforeAll(async () => {
  await sharedCluster()
  former = admin()
  const annotations = { 'kubernetes.io/service-account.name': 'default' }
  const type = 'kubernetes.io/service-account-token'
  await ensure(former, `${core}/secrets`, { metadata: { name: 'lasting', annotations }, type })
  oldToken = await eventually('a token', 30_000, tokenInSecret)
  ;[backup] = await askJson<Backup[]>(['backup', 'create', clusterName])
})

test('the key for service accounts is replaced, although the command is killed', { timeout }, async () => {
  const words = ['certs', 'rotate-service-account-key', clusterName, '--yes']
  expect(await statusesOf({ ca: former.ca, token: oldToken })).toEqual([200, 200, 200])

  await killAt(words, 'Sign tokens with the new key', limitMs)
  await mustRun(words, limitMs)

  await oldTokensAreRefused()
  const [worker] = await machinesOf('node')
  const files = '/var/lib/kubelet/pods/*/volumes/kubernetes.io~projected/*/token'
  const ofPods = (await inside(worker, `for f in ${files}; do cat $f; echo; done`)).trim().split('\n')
  expect(new Set(ofPods.map(keyIdIn))).toEqual(new Set([keyIdIn(await tokenInSecret())]))
  await mustBeWell()
})

test('after new authorities, no chain makes an old certificate valid, and a client like a pod has not noticed', {
  timeout,
}, async () => {
  const words = ['certs', 'rotate-ca', clusterName, '--yes']
  const collect = async () => {
    for (const master of await machinesOf('master'))
      for (const pem of certificatesIn(
        await inside(master, 'cat /etc/kubernetes/pki/bridges.crt /etc/kubernetes/pki/ca.crt'),
      ))
        sent.add(pem)
  }

  const writer = await startWriter(await podLike(former))

  await killAt(words, 'Reissue all certificates', limitMs)
  await collect()
  await killAt(words, 'Renew the kubelet certificate on', limitMs)
  await mustRun(words, limitMs)
  await collect()

  await mustRun(['export', 'kubeconfig', clusterName])
  await oldAuthoritiesAreRefused()
  const writes = await writer.stop()
  await remove(admin(), podRights)
  nothingLost(writes, 100)
  expect(writes.failed).toBeLessThanOrEqual(Math.ceil(writes.sent * 0.03))
  await mustBeWell()
})

test('a backup from before both restores, and brings neither back', { timeout }, async () => {
  await mustRun(['etcd', 'restore', backup.id, '--name', clusterName, '--yes'], limitMs)

  await oldAuthoritiesAreRefused()
  await oldTokensAreRefused()
  await worksAfterRestore()
})
