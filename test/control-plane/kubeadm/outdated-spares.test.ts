import { describe, expect, test } from 'vitest'
import { checkHosts } from '../../../src/control-plane/kubeadm/checks/checks.ts'
import { needsOf, staleCopies } from '../../../src/control-plane/kubeadm/manifests/needed-files.ts'
import { manifestsFor } from '../../../src/control-plane/kubeadm/manifests/new-manifests.ts'
import { currentSpares } from '../../../src/control-plane/kubeadm/plan/spares.ts'
import { declarationWith } from '../../core/healing/declared.ts'
import { viewOf } from '../checks/views.ts'
import { master, podWith, pristine, seenWith } from './seen.ts'

const declaration = declarationWith('abc+d')
const hostAt = (name: string) => {
  const address = `10.0.0.${'abcd'.indexOf(name) + 1}`
  return { name, address, networks: [`${address}/24`] }
}
const needed = ['api.shop.internal', '127.0.0.1', ...[...'abcd'].map((name) => hostAt(name).address)]
const policy = '/etc/kubernetes/pki/policy.yaml'

interface Changes {
  names?: string[]
  etcdName?: string
  edit?: (manifest: string) => string
  digest?: string
}

/** Whether `validate` reports the spare d, and whether a plan leaves it alone, after these changes on these hosts. */
async function judged(
  changed: string,
  { names = [], etcdName, edit = (same) => same, digest = '' }: Changes,
) {
  const factsOf = (name: string) => {
    const isChanged = changed.includes(name)
    const pods = manifestsFor({ ...hostAt('a'), pods: pristine }, hostAt(name), 'all')
    if (isChanged) pods['kube-apiserver'] = edit(pods['kube-apiserver'])
    const ofEtcd = [name, 'localhost', hostAt(name).address, ...(isChanged && etcdName ? [etcdName] : [])]
    return {
      [name === 'd' ? 'sparePods' : 'pods']: pods,
      // Each new master also gets the names of those before it.
      certificateNames: [...needed, ...(name === 'd' ? ['d'] : [...'abc']), ...(isChanged ? names : [])],
      etcdNames: { server: ofEtcd, peer: [name] },
    }
  }
  const [inPool, spare] = [
    { isInPool: true, certificateNames: needed },
    { isPrepared: true, hasSpareManifests: true },
  ]
  const observed = seenWith({
    etcd: viewOf('abc'),
    nodes: Object.fromEntries(
      [...'abcd'].map((name) => [name, { ...inPool, ...(name === 'd' ? spare : master) }]),
    ),
    facts: Object.fromEntries([...'abcd'].map((name) => [name, factsOf(name)])),
  })
  const hostOf = (name: string) => ({
    name,
    run: async () => ({
      stdout: [policy, 'file', `1${changed.includes(name) ? digest : ''}`, 1, '', ''].join('\0'),
    }),
  })
  const access = { masters: [], hostOf, observe: async () => observed, readApi: async () => [] }
  const checks = await checkHosts(access as never, declaration, { isThorough: true })
  const { ok, note, reason } = checks.find(({ name }) => name === 'spares') ?? {}
  return { ok, note, reason, current: await currentSpares(access as never, declaration.cluster, observed) }
}

const replacing = (from: string, to: string) => ({ edit: (text: string) => text.replace(from, to) })

// Other checks wait for an API that is not there.
describe.concurrent('after a change by hand', () => {
  test.each<[string, string, Changes, string]>([
    ['a name', 'abc', { names: ['kube.shop.example'] }, 'apiserver certificate lacks kube.shop.example'],
    ['an address on most masters', 'ab', { names: ['192.0.2.7'] }, 'lacks 192.0.2.7'],
    ['a name for etcd', 'abc', { etcdName: 'etcd.shop.example' }, 'etcd server certificate lacks etcd.shop'],
    ['a flag', 'abc', replacing('--allow-privileged=true', '--v=4'), 'manifests'],
    ['resources', 'abc', replacing('cpu: 250m', 'cpu: 500m'), 'manifests'],
    ['a writable volume', 'abc', replacing('readOnly: true', 'readOnly: false'), 'manifests'],
    ['a file', 'abc', { digest: '2' }, policy],
  ])('the spare is reported and prepared again: %s', async (_, changed, changes, expected) => {
    const { ok, reason, current } = await judged(changed, changes)

    expect({ ok, current }).toEqual({ ok: false, current: [] })
    expect(reason).toMatch(/^d: /)
    expect(reason).toContain(expected)
  })

  test.each<[string, string, Changes]>([
    ['nothing has changed', '', {}],
    [
      'it has the change too',
      'abcd',
      { names: ['kube.shop.example'], ...replacing('cpu: 250m', 'cpu: 500m') },
    ],
    ['one master has a name of its own', 'a', { names: ['a.shop.example'] }],
    ['it has a name that the masters have lost', 'd', { names: ['old.shop.example'] }],
    ['kubeadm cannot issue the name', 'abc', { names: ['not_a_name'] }],
    ['it still matches one master', 'ab', { digest: '2' }],
  ])('the spare is left alone if %s', async (_, changed, changes) => {
    expect(await judged(changed, changes)).toMatchObject({ ok: true, note: undefined, current: ['d'] })
  })
})

test('a spare loses only its copies of files that the master has deleted and does not name', () => {
  const needs = needsOf(podWith('kube-apiserver', { 'audit-policy-file': '/srv/named' }, '/srv'))
  const listing = (...names: string[]) => new Map(names.map((name) => [`/srv/${name}`, { kind: 'file' }]))
  const onSpare = listing('named', 'kept', 'deleted', 'its-own')

  const stale = staleCopies(needs, listing('kept'), onSpare, ['/srv/named', '/srv/kept', '/srv/deleted'])

  expect(stale).toEqual(['/srv/deleted'])
})
