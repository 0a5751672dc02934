import { readdirSync } from 'node:fs'
import { beforeEach, describe, expect, test } from 'vitest'
import { stamper, storedSpecText } from '../../../../src/cli/print.ts'
import { settingsFile, specFile } from '../../../../src/control-plane/kubeadm/host/paths.ts'
import { tryParseRevision, writeRevision } from '../../../../src/control-plane/kubeadm/host/revision.ts'
import { settingsFormat } from '../../../../src/control-plane/kubeadm/host/settings.ts'
import { readCopy, writeCopy } from '../../../../src/control-plane/kubeadm/revisions/copies.ts'
import { hostRevisions } from '../../../../src/control-plane/kubeadm/revisions/revisions.ts'
import { resetSpec } from '../../../../src/control-plane/kubeadm/revisions/sync.ts'
import { replaceDeclared } from '../../../../src/operations/cluster/replace.ts'
import { defaultRecycleBin, fetchCluster, syncCluster } from '../../../../src/operations/hosts/sync.ts'
import { clusterWithDefaults } from '../../../../src/spec/defaults.ts'
import { writeCluster } from '../../../../src/spec/write.ts'
import { readDeclared } from '../../../../src/state/declared.ts'
import { keys } from '../../../../src/state/store/keys.ts'
import { openMemoryStore } from '../../../../src/state/store/memory.ts'
import { inputsFormat, readInputs } from '../../../../src/state/store/settings.ts'
import { directoryHost } from './hosts.ts'

const caFile = '/etc/kubernetes/pki/ca.crt'
let hosts: Record<string, ReturnType<typeof directoryHost>>
let first: ReturnType<typeof workstation>
let second: ReturnType<typeof workstation>

const hostOf = (name: string, role: string, user: string) => ({
  name,
  role,
  user,
  address: `${name}.invalid`,
})
const specOf = (user: string, fields = {}) =>
  clusterWithDefaults({
    apiVersion: 'holdfast.dev/v1',
    kind: 'Cluster',
    metadata: { name: 'shop' },
    spec: {
      cloud: 'hosts',
      hosts: [...'abcd'].map((name) => hostOf(name, name === 'd' ? 'spare' : 'master', user)),
      ...fields,
    },
  })

function workstation() {
  const home = { dir: directoryHost('home').path('/run') }
  const [store, said] = [{ ...openMemoryStore(), location: home.dir }, [] as string[]]
  const report = ({ message }) => said.push(message)
  const access = ({ spec }) => ({
    masters: spec.hosts.flatMap(({ name, role }) => (role === 'node' ? [] : hosts[name])),
  })
  const revisions = hostRevisions({ store, report, access })
  const provider = async () => ({ revisions, access, withOperatorLock: (_, action) => action() })
  const cluster = async () => (await readDeclared(store, 'shop')).declaration.cluster
  async function plan(texts?: Record<string, string>) {
    await revisions.sync('shop', 'strict')
    return revisions.plan({ cluster: await cluster(), inputTexts: texts && new Map(Object.entries(texts)) })
  }
  return {
    ...{ store, said, revisions, cluster, plan },
    operation: {
      store,
      report,
      home,
      hostsProvider: provider,
      controlPlaneProvider: provider,
      cloud: async () => ({ observe: async () => ({ volumes: [] }) }),
    },
    export: async () => storedSpecText({ store: async () => store }, {}, [await cluster()]),
    async apply(text: string, force = false) {
      await replaceDeclared(this.operation, { sources: [{ file: 'shop.yaml', text }], force })
      const { steps } = await plan()
      if (steps.length > 0) await revisions.publish('shop')
      return steps
    },
    async edit(change: (spec) => unknown) {
      const edited = await cluster()
      await revisions.beforeEdit('shop', edited)
      change(edited.spec)
      await store.put(keys.clusterSpec('shop'), writeCluster(edited))
    },
    async update(change = (_) => {}) {
      await this.edit(change)
      await plan()
      await revisions.publish('shop')
    },
  }
}

const interval = (value: string) => (spec) => Object.assign(spec, { backups: { interval: value } })
const noSmokeTest = (spec) => Object.assign(spec, { periodicTrial: false })
const files = () => Object.values(hosts).map((host) => host.read(specFile))
const numbers = () => files().map((text) => text && JSON.parse(text).revision)
const failure = (code: string, text: RegExp) => ({ code, message: expect.stringMatching(text) })
function writeSettings(name: string, cluster, fields = {}) {
  const settings = {
    node: name,
    address: '',
    role: 'master',
    agentSha256: '',
    hasAddons: false,
    backupKeys: [],
  }
  hosts[name].write(
    settingsFile,
    settingsFormat.write({ ...settings, declaration: writeCluster(cluster), ...fields }),
  )
}

beforeEach(async () => {
  hosts = Object.fromEntries([...'abcde'].map((name) => [name, directoryHost(name)]))
  for (const host of Object.values(hosts)) host.write(caFile, 'the CA of shop')
  first = workstation()
  second = workstation()
  for (const { store } of [first, second]) await store.put(keys.backupKey('shop'), 'a shared key')
})

test('`create` adds a recycle bin only if the hosts run no cluster yet', async () => {
  const bin = () => defaultRecycleBin(second.operation, specOf('second'))
  expect(await bin()).toBeUndefined()

  await resetSpec(first.store, specOf('first', { recycleBin: { retention: '1h' } }), undefined)
  await first.update()
  expect(await bin()).toEqual({ retention: '1h' })

  for (const host of Object.values(hosts)) host.write(caFile, '')
  expect(await bin()).toMatchObject({ enabled: true })
})

describe('two workstations at revision 1', () => {
  beforeEach(async () => {
    await resetSpec(first.store, specOf('first'), undefined)
    await resetSpec(second.store, specOf('second'), undefined)
    await first.update()
    await second.plan()
  })

  test('an unchanged copy takes the newer revision with its records, and keeps its logins', async () => {
    await first.store.put(keys.backupDestination('shop'), 'a bucket and its key')
    await first.update((spec) => interval('1h')(spec).hosts.push(hostOf('e', 'spare', 'first')))

    expect(await second.plan()).toEqual({ steps: [], problems: [] })

    const { spec } = await second.cluster()
    expect(spec.backups).toEqual({ interval: '1h' })
    expect(spec.hosts.map(({ user }) => user)).toEqual(Array(5).fill('second'))
    expect(await second.store.get(keys.backupDestination('shop'))).toMatchObject({
      value: 'a bucket and its key',
    })
    expect(second.said.at(-1)).toMatch(/revision 2.*backups.interval.*hosts\[e\].role/s)
    expect(numbers()).toEqual([2, 2, 2, 2, 2])
  })

  test('two changes conflict, and `host sync` saves the one that was not applied', async () => {
    await second.edit(noSmokeTest)
    await first.update(interval('1h'))

    await expect(second.plan()).rejects.toMatchObject(
      failure('declaration-conflict', /interval.*periodicTrial/s),
    )
    await syncCluster(second.operation, 'shop', undefined)

    expect(readdirSync(second.operation.home.dir)).toEqual([expect.stringContaining('shop-unapplied')])
    expect((await second.plan()).steps).toEqual([])
  })

  test('a spec that already has the other change is no conflict', async () => {
    await first.update(interval('1h'))
    await second.edit((spec) => noSmokeTest(interval('1h')(spec)))

    expect((await second.plan()).steps).toMatchObject([{ changes: ['periodicTrial: unset -> false'] }])
  })

  test('a plan names the last author of a field, and hides contents', async () => {
    await first.update(interval('1h'))
    await second.plan()
    await second.edit((spec) =>
      Object.assign(interval('2h')(spec), { files: [{ path: '/etc/x', content: 'hunter2' }] }),
    )

    const [{ changes }] = (await second.plan()).steps

    expect(changes[0]).toMatch(/^backups.interval: "1h" -> "2h" \(last changed by \S+@\S+ at 2/)
    expect(changes).toContain('files[0].content: added')
  })

  test('a file from before a fetched change is refused', async () => {
    const file = await second.cluster()
    await first.update(interval('1h'))
    await second.plan()

    await expect(second.revisions.acceptFile(await second.cluster(), file)).rejects.toMatchObject(
      failure('declaration-conflict', /backups.interval: "1h" -> unset/),
    )
  })

  test('`host sync` does not make that file acceptable, but --force does', async () => {
    const file = await second.cluster()
    await first.update(interval('1h'))
    await syncCluster(second.operation, 'shop', undefined)

    await expect(second.revisions.acceptFile(await second.cluster(), file)).rejects.toThrow('would revert')
    await second.revisions.acceptFile(await second.cluster(), file, true)
  })

  test('an access key that another operator has replaced is refused', async () => {
    const withKey = (secretAccessKey) =>
      JSON.stringify({ url: 's3://b', accessKey: { accessKeyId: 'id', secretAccessKey } })
    for (const key of ['old', 'new']) {
      await first.store.put(keys.backupDestination('shop'), withKey(key))
      await first.update()
      await second.plan()
    }

    const { problems } = await second.revisions.plan(
      { cluster: await second.cluster() },
      { destination: withKey('old') },
    )

    expect(problems).toMatchObject([{ message: expect.stringContaining('access key is out of date') }])
  })

  test('referenced values are shared, and a stale one is refused', async () => {
    const setValue = (text, version) =>
      first.store.put(keys.inputs('shop'), inputsFormat.write({ inputs: { $X: { text, version } } }))
    await setValue('old', 1)
    await first.update((spec) =>
      Object.assign(spec, { files: [{ path: '/etc/x', content: { fromEnv: 'X' } }] }),
    )
    await second.plan()
    await setValue('new', 2)
    await first.update()

    expect((await second.plan({ $X: 'old' })).problems).toMatchObject([{ severity: 'error' }])
    expect((await second.plan({ $X: 'newer' })).problems).toEqual([])
    expect(await second.plan()).toEqual({ steps: [], problems: [] })
    expect(await readInputs(second.store, 'shop')).toMatchObject({ $X: { text: 'new', version: 2 } })
  })

  test('the roles after a failover are no change, but another number of masters is', async () => {
    await second.edit(({ hosts }) => Object.assign(hosts[3], { role: 'master' }))
    expect((await second.plan()).steps).toHaveLength(1)

    await second.edit(({ hosts }) => Object.assign(hosts[0], { role: 'spare' }))
    expect((await second.plan()).steps).toEqual([])
  })

  test('a host that was offline gets the same revision, and alone is enough only for a recovery', async () => {
    hosts.d.isDown = true
    await first.update(interval('1h'))
    for (const name of 'abcd') hosts[name].isDown = name !== 'd'

    await expect(first.plan()).rejects.toMatchObject(failure('spec-diverged', /revision 1.*revision 2/))
    await first.revisions.sync('shop', 'recovery')

    for (const name of 'abc') hosts[name].isDown = false
    expect((await first.plan()).steps).toMatchObject([{ where: 'spec on d' }])
    await first.update()
    expect(numbers()).toEqual([2, 2, 2, 2, undefined])
  })

  test('a plan that was overtaken stores nothing, even if it read the hosts in time', async () => {
    await second.edit(noSmokeTest)
    await second.plan()
    const { revision, sha256 } = await readCopy(hosts.a)
    await first.update(interval('1h'))
    const before = files()

    await expect(second.revisions.publish('shop')).rejects.toMatchObject({ code: 'declaration-conflict' })
    expect(await writeCopy(hosts.a, revision, sha256)).toBe(false)

    expect(files()).toEqual(before)
    expect(readdirSync(hosts.a.path('/etc/holdfast'))).toEqual(['spec.json'])
  })

  test.each([
    ['truncated', 'record-broken', (text) => text.slice(0, 100)],
    ['empty', 'record-broken', () => ''],
    ['edited', 'record-broken', (text) => text.replace('vxlan', 'routed')],
    ['missing', 'record-broken', () => undefined],
    [
      'different',
      'spec-diverged',
      (text) => writeRevision({ ...tryParseRevision(text, ''), destination: 'other' }),
    ],
  ])(
    'a copy that is %s stops a plan but not a recovery, until another is chosen',
    async (_, code, damage) => {
      const { lineage } = JSON.parse(hosts.b.read(specFile))
      writeSettings('b', specOf('first'), { spec: { lineage, revision: 1 } })
      const text = damage(hosts.b.read(specFile))
      if (text === undefined) hosts.b.remove(specFile)
      else hosts.b.write(specFile, text)
      const before = files()

      await expect(second.plan()).rejects.toMatchObject(failure(code, /\bb\b/))
      await expect(syncCluster(second.operation, 'shop', undefined)).rejects.toMatchObject({ code })
      await second.revisions.sync('shop', 'recovery')
      expect(files()).toEqual(before)

      await syncCluster(second.operation, 'shop', 'a')
      expect(numbers()).toEqual([2, 2, 2, 2, undefined])
      expect((await first.plan()).steps).toEqual([])
    },
  )

  test('a copy from a newer release is never overwritten', async () => {
    hosts.b.write(specFile, '{"version":2}')

    await expect(syncCluster(second.operation, 'shop', 'a')).rejects.toMatchObject({ code: 'format-too-new' })
  })

  test('hosts of another cluster stop even a recovery, although they are the majority', async () => {
    for (const name of 'abc') {
      hosts[name].remove('/etc')
      hosts[name].write(caFile, 'another CA')
    }

    await expect(second.revisions.sync('shop', 'recovery')).rejects.toMatchObject({
      problems: [{ path: 'a' }, { path: 'b' }, { path: 'c' }],
    })
  })

  test('reinstalled hosts get the spec again, but a released cluster does not', async () => {
    for (const name of 'bc') hosts[name].remove('/etc')
    expect((await second.plan()).steps).toMatchObject([{ where: 'spec on b, c' }])

    for (const name of 'ad') hosts[name].remove('/etc/holdfast')
    await expect(second.plan()).rejects.toMatchObject(failure('spec-diverged', /no cluster spec/))
  })

  test('an empty home fetches the cluster that a file names, and needs no backup key', async () => {
    const ci = workstation()
    const other = { ...specOf('ci'), metadata: { name: 'staging' } }
    await expect(fetchCluster(ci.operation, other)).rejects.toMatchObject({ code: 'spec-diverged' })
    expect(await ci.store.list('')).toEqual([])

    await fetchCluster(ci.operation, specOf('ci'))

    expect((await ci.plan()).steps).toEqual([])
  })

  describe('a file from a workstation without history', () => {
    const job = (text: string, force = false) => workstation().apply(text, force)
    const withInterval = (text: string, value: string) => text.replace(/interval: \w+/, `interval: ${value}`)
    const stored = () => tryParseRevision(hosts.a.read(specFile), '')
    const conflict = failure('declaration-conflict', /backups.interval: "1h" -> .*last changed by/)
    beforeEach(() => first.update(interval('20m')))

    test('may change a field again and again, but not after another operator has', async () => {
      const file = await first.export()
      for (const value of ['25m', '30m', '20m']) await job(withInterval(file, value))
      expect(await job(file)).toEqual([])
      await first.plan()
      await first.update(interval('1h'))
      const before = files()

      await expect(job(file)).rejects.toMatchObject(conflict)
      await expect(job(withInterval(file, '40m'))).rejects.toMatchObject(conflict)
      expect(files()).toEqual(before)

      await job(withInterval(await first.export(), '40m'))
      await expect(job(file)).rejects.toThrow('backups.interval: "40m" -> "20m"')
      await job(file, true)
      expect(stored().declaration).toContain('interval: 20m')
    })

    test('may be an export in JSON, but not one from before the cluster was restored', async () => {
      const spec = await first.cluster()
      const stamp = await stamper({ store: async () => first.store }, { output: 'json' }, [spec])
      const file = JSON.stringify(stamp(spec))
      await job(file.replace('"20m"', '"25m"'))
      const restored = { ...stored(), lineage: 'another', revision: 1, authors: {} }
      for (const name of 'abcd') hosts[name].write(specFile, writeRevision(restored))

      await expect(job(file)).rejects.toThrow('backups.interval: "25m" -> "20m"')
    })

    test('needs no export once it has caught up with that change', async () => {
      const file = writeCluster(await first.cluster())
      await first.update(interval('1h'))
      await expect(job(file)).rejects.toMatchObject(conflict)

      await job(withInterval(file, '1h'))
      await job(withInterval(file, '2h'))

      expect(stored().declaration).toContain('interval: 2h')
    })

    test('is checked after `host adopt` and `create` too', async () => {
      const [file, spec] = [await first.export(), await first.cluster()]
      await first.update(interval('1h'))
      const [adopted, created] = [workstation(), workstation()]
      await resetSpec(adopted.store, await first.cluster(), stored())
      await created.revisions.beforeEdit('shop', undefined)
      await created.store.put(keys.clusterSpec('shop'), writeCluster(spec))

      await expect(adopted.apply(file)).rejects.toMatchObject(conflict)
      await expect(created.plan()).rejects.toMatchObject(conflict)
      await created.apply(file, true)
    })

    test('does not bring back a value that another operator has replaced', async () => {
      await first.edit((spec) =>
        Object.assign(spec, { files: [{ path: '/etc/x', roles: ['master'], content: { fromEnv: 'X' } }] }),
      )
      for (const [version, text] of ['old', 'new'].entries()) {
        await first.store.put(keys.inputs('shop'), inputsFormat.write({ inputs: { $X: { text, version } } }))
        await first.update()
      }
      const ci = workstation()
      await ci.apply(await first.export())

      expect((await ci.plan({ $X: 'old' })).problems).toMatchObject([{ severity: 'error' }])
      expect((await ci.plan({ $X: 'newer' })).problems).toEqual([])
    })
  })
})

describe('a cluster and a home from a release without revisions', () => {
  const applied = { backups: { interval: '1h' } }
  async function oldHome(fields: object, { hasJournal = true } = {}) {
    await first.store.put(keys.clusterSpec('shop'), writeCluster(specOf('first', fields)))
    if (hasJournal) await first.store.put(keys.operation('shop', 'one'), '{}')
  }
  beforeEach(() => {
    const { spec } = specOf('other')
    // The agents' settings have an old version, and a worker that was removed.
    const stale = { kubernetesVersion: '1.36.3', hosts: [...spec.hosts, hostOf('e', 'node', 'other')] }
    for (const name of 'abcd')
      writeSettings(name, specOf('other', { ...applied, ...stale }), { backupKeys: ['a shared key'] })
  })

  test('get revision 1 without a change', async () => {
    await oldHome(applied)

    expect((await first.plan()).steps).toMatchObject([{ action: 'store-spec', changes: [] }])
    await first.update()

    expect(numbers()).toEqual([1, 1, 1, 1, undefined])
    expect(await first.cluster()).toEqual(specOf('first', applied))
  })

  test('can be edited first', async () => {
    await oldHome(applied)
    await first.edit(interval('2h'))

    expect((await first.plan()).steps).toMatchObject([{ changes: ['backups.interval: "1h" -> "2h"'] }])
  })

  test('a home that differs is refused, because it may be stale', async () => {
    await oldHome({})

    await expect(first.plan()).rejects.toMatchObject(failure('declaration-conflict', /"1h" -> unset/))
  })

  test('a home that only adopted the cluster takes its spec', async () => {
    await oldHome({}, { hasJournal: false })

    await first.plan()

    expect((await first.cluster()).spec).toMatchObject(applied)
  })
})
