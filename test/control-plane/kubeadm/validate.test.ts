import { expect, test } from 'vitest'
import { stringify } from 'yaml'
import { messageOf } from '../../../src/base/errors.ts'
import { waitForResults } from '../../../src/control-plane/checks/run.ts'
import { toleratedByChanges } from '../../../src/control-plane/checks/tolerance.ts'
import { otherEtcd, recentBackups } from '../../../src/control-plane/kubeadm/checks/backups.ts'
import { checkHosts } from '../../../src/control-plane/kubeadm/checks/checks.ts'
import { agents, etcdVoters } from '../../../src/control-plane/kubeadm/checks/observed.ts'
import { KubeApiError } from '../../../src/kube/api/api.ts'
import { openDestination } from '../../../src/state/backups/destination.ts'
import { declarationWith } from '../../core/healing/declared.ts'
import { viewOf } from '../checks/views.ts'
import { podWith, seenWith } from './seen.ts'

const url = 's3://offsite/copies'
const declaration = declarationWith('abc+d')
declaration.cluster.spec.backups = { destination: url }

// The check recognizes a failed copy by the store's own message. Without credentials, no request is sent.
const credentials = () => Promise.reject(new Error('no key'))
const notCopied = {
  backups: await openDestination({ url, endpoint: 'http://s3.invalid' }, { credentials }, '')
    .prepare('shop')
    .catch(messageOf),
}

/** No command runs on these. */
const hostOf = (name: string) => ({ name, run: () => Promise.reject(new Error('no host')) })

/** Each master has a fresh backup, and reports this. */
function reporting(masters: Record<string, object | undefined>) {
  const facts = [...'abcd'].map((name) => [
    name,
    { filtersBridges: true, waiting: masters[name], backupAgeMs: name in masters ? 0 : undefined },
  ])
  return seenWith({ etcd: viewOf(Object.keys(masters).join('')), facts: Object.fromEntries(facts) })
}

test.each([
  ['every follower fails to copy', { a: {}, b: notCopied, c: notCopied }, false],
  ['one follower copies', { a: {}, b: notCopied, c: {} }, true],
  ['the other follower has no agent', { a: {}, b: notCopied, c: undefined }, false],
  ['the only master fails to copy', { a: notCopied }, false],
  ['an error remains from before a recovery', { a: { backups: 'etcdserver: no leader' } }, true],
])('the destination: %s', (_, masters, ok) => {
  expect(recentBackups(reporting(masters), declaration.cluster).ok).toBe(ok)
})

test("a spare's failed join stays in its agent's memory, so the check says how to clear it", () => {
  const fine = { waiting: {} }
  const seen = seenWith({
    nodes: { a: { isGuarded: true } },
    facts: { a: fine, b: fine, c: fine, d: { waiting: { 'own role': 'read-only file system' } } },
  })

  expect(agents(seen, declaration.cluster)).toMatchObject({
    ok: false,
    reason:
      'd: own role: read-only file system. If this remains after you fix the cause, run `systemctl restart holdfast-agent.service` there',
  })
})

test('a failing destination fails `validate`, but blocks no command that waits for the cluster', async () => {
  const access = {
    masters: [],
    observe: async () => reporting({ a: notCopied }),
    readApi: async () => [],
    hostOf,
  }
  const check = (isThorough: boolean) => checkHosts(access as never, declaration, { isThorough })

  const validated = await check(true)
  const awaited = await waitForResults(() => check(false), {
    timeoutMs: 0,
    mustPass: true,
    tolerates: toleratedByChanges,
    report() {},
  })

  expect(validated.find(({ name }) => name === 'backups')).toMatchObject({ ok: false })
  expect(awaited.find(({ name }) => name === 'backups')).toMatchObject({ ok: false })
})

test.each([
  ['two', viewOf('ab'), false, 'failed'],
  ['two after a recovery', viewOf('ab'), true, 'fewer-masters'],
  ['two after a recovery, one unreachable', viewOf('ab', 'b'), true, 'failed'],
  ['one', viewOf('a'), false, 'fewer-masters'],
  ['four', viewOf('abcd'), false, 'passed'],
])('three masters are declared, and etcd has %s', (_, etcd, asApplied, expected) => {
  const settings = { pool: [{ name: 'a' }], declaration: stringify(declaration.cluster) } as never

  const { ok, cause } = etcdVoters(seenWith({ etcd, facts: { a: { settings } } }), asApplied)

  expect(cause ?? (ok ? 'passed' : 'failed')).toBe(expected)
})

test.each([
  ['no destination', undefined, { role: 'master' }, [{ ok: true, note: 'warning' }]],
  ['a destination that was never applied', url, { role: 'master' }, [{ ok: false }]],
  ['a destination, but no agents', url, undefined, [{ ok: false }]],
  ['a destination in use', url, { role: 'master', destination: '{}' }, []],
])('what `validate` says about off-site copies with %s', async (_, destination, settings, expected) => {
  const observed = seenWith({
    etcd: viewOf('a'),
    facts: { a: { filtersBridges: true, settings: settings as never } },
  })
  const access = { masters: [], observe: async () => observed, readApi: async () => [], hostOf }
  const declared = declarationWith('abc', { backups: { destination } })

  const checks = await checkHosts(access as never, declared, { isThorough: true })

  expect(checks.filter(({ name }) => name === 'off-site-backups')).toMatchObject(expected)
})

test('a declared host without a Node, a master without a scheduler and a hung kubelet fail `validate`', async () => {
  const observed = seenWith({
    etcd: viewOf('a'),
    nodes: { a: { manifests: ['etcd', 'kube-apiserver', 'kube-controller-manager'] } },
  })
  const restarted = new Set(['/api/v1/nodes/b/proxy/healthz'])
  const api = {
    list: async (path: string) => ({
      items: path.startsWith('/api/v1/nodes?') ? [...'abcd'].map((name) => ({ metadata: { name } })) : [],
    }),
    rawGet: async (path: string) => {
      if (restarted.delete(path)) throw new KubeApiError(503, '', 'use of closed network connection')
      return path.includes('/c/') ? Promise.reject(new Error('no response')) : 'ok'
    },
  }
  const access = {
    masters: [],
    hostOf,
    observe: async () => observed,
    api: async () => api,
    readApi: async (read) => read(api),
  }

  const checks = await checkHosts(access as never, declarationWith('a+bcde'), { isThorough: true })

  const failures = Object.fromEntries(checks.flatMap(({ name, ok, reason }) => (ok ? [] : [[name, reason]])))
  expect(failures).toMatchObject({
    'masters-ready': 'a has no manifest for kube-scheduler',
    'workers-ready': expect.stringMatching(/^e has no Node/),
    kubelets: 'c: no response',
  })
})

test('an etcd cluster that only some resources use is listed as not checked', async () => {
  const withEventsAt = (urls: string) =>
    seenWith({
      facts: { a: { pods: podWith('kube-apiserver', { 'etcd-servers-overrides': `/events#${urls}` }) } },
    })
  const observe = async () => withEventsAt('https://10.0.1.1:2379;https://10.0.1.2:2379')
  const access = { masters: [], observe, readApi: async () => [], hostOf }

  const results = await checkHosts(access as never, declaration, { isThorough: true })

  expect(results.find(({ name }) => name === 'other-etcd')).toMatchObject({
    note: 'not-checked',
    reason: expect.stringContaining('/events'),
  })
  expect([seenWith(), withEventsAt('https://127.0.0.1:2379')].flatMap(otherEtcd)).toEqual([])
})

test('it fails if that etcd cluster has objects that a restore would need', () => {
  const overrides = '/events#https://10.0.1.1:2379,/secrets#https://10.0.1.1:2379'
  const pods = podWith('kube-apiserver', { 'etcd-servers-overrides': overrides })

  expect(otherEtcd(seenWith({ facts: { a: { pods } } }))).toMatchObject([
    { ok: false, reason: expect.stringMatching(/^backups do not contain \/secrets/) },
  ])
})
