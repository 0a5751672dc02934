import { copyFile, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { tryParseRevision, writeRevision } from '../../../src/control-plane/kubeadm/host/revision.ts'
import { kubectl, sh, withEtcdctl } from '../../e2e/support/administrator.ts'
import { type Target, targetIn } from '../../e2e/support/client.ts'
import { convertTo, hostBed } from '../../e2e/support/host-bed.ts'
import { addPodNetwork, kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { runAt } from '../../e2e/support/operator.ts'
import { agentKb, untilMasters, votersOf } from '../../e2e/support/pool.ts'
import { allowOnBridge, reinstallHost, restartHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'
import { accessKey, type S3Server, startMinio } from '../destinations/servers.ts'

/** A kubeadm cluster on host-a to host-d, and operators who share nothing but SSH access. host-e is not part of it. */
const bed = hostBed('abcde')
const { host } = bed
const [specFile, url] = ['/etc/holdfast/spec.json', 's3://backups/hosts']
const bucketKey = {
  HOLDFAST_BACKUPS_ACCESS_KEY_ID: accessKey.accessKeyId,
  HOLDFAST_BACKUPS_SECRET_ACCESS_KEY: accessKey.secretAccessKey,
}
const update = ['update', 'cluster', 'shop', '--yes']
let server: S3Server
let admin: Target
let first: Workstation
let second: Workstation
let savedKey: string
let earlyBackup: string

type Workstation = Awaited<ReturnType<typeof workstation>>

/** An empty home, with its own path to the SSH key. */
async function workstation(user: string) {
  const home = await bed.newFolder()
  const identityFile = join(home, 'ssh-key')
  await copyFile(host('a').ssh.identityFile, identityFile)
  async function start(words: string[], { env, ...options }: Parameters<typeof runAt>[2] = {}) {
    const result = await runAt(home, words, { ...options, env: { SUDO_USER: user, ...env } })
    if (!words.includes('--output=json') && words[0] !== 'export')
      console.log(`${user}$ holdfast ${words.join(' ')}\n${result.said}`)
    return result
  }
  async function run(words: string[], env = {}) {
    const result = await start(words, { env })
    expect(result.code, result.said).toBe(0)
    return result
  }
  const json = async (...words: string[]) => JSON.parse((await run([...words, '--output=json'])).out)
  /** Writes the spec to a file, with a change. */
  async function file(change: (spec) => unknown): Promise<string> {
    const [{ cluster }] = await json('get', 'cluster', 'shop')
    change(cluster.spec)
    await writeFile(join(home, 'shop.yaml'), JSON.stringify(cluster))
    return join(home, 'shop.yaml')
  }
  return {
    ...{ home, start, run, json, file },
    edit: async (change: (spec) => unknown, env = {}) => run(['replace', '-f', await file(change)], env),
    adopt: (letter: string, ...flags: string[]) =>
      run([
        'host',
        'adopt',
        `admin@${host(letter).address}`,
        `--identity=${identityFile}`,
        '--accept-new-host-keys',
        ...flags,
      ]),
  }
}

const interval = (value: string) => (spec) => Object.assign(spec.backups, { interval: value })
const onPool = (script: string, letters = 'abcd') =>
  Promise.all([...letters].map((one) => sh(host(one), script)))
const checksums = () => onPool('sha256sum /etc/holdfast/*')
const settingsOn = async (letter: string) => JSON.parse(await sh(host(letter), 'cat /etc/holdfast/host.json'))
const refusal = (code: number, text: RegExp) => ({ code, said: expect.stringMatching(text) })

beforeAll(async () => {
  server = await startMinio(bed.address(1))
  await allowOnBridge(bed.home, Number(new URL(server.endpoint).port))
  admin = targetIn(await kubeadmCluster([...'abcd'].map(host)))
  first = await workstation('first')
  second = await workstation('second')
})
afterAll(() => server?.stop())

test('another workstation undoes a conversion, and the first one does not repeat it by accident', async () => {
  await first.adopt('a', '--cluster=shop')
  await first.run([...convertTo('a')])

  await second.adopt('a')
  await second.run(['host', 'convert', 'shop', '--undo', '--yes'])

  await onPool('test ! -e /etc/holdfast')
  expect(await first.start(update)).toMatchObject(refusal(4, /have no cluster spec.*host adopt/s))
  await first.adopt('a', '--cluster=shop')
  await second.adopt('a', '--cluster=shop')
})

test('a workstation with an old spec takes the new one, with its masters, destination and secrets', async () => {
  await first.run([...convertTo('abc'), '--spares=host-d'])
  expect((await first.run(['validate', 'cluster', 'shop', '--quick', '--wait=2m'])).said).toMatch(/off-site/)
  const env = { ...bucketKey, MOTD: 'only-the-first-has-this' }
  const planned = await first.edit((spec) => {
    spec.backups = { destination: url, endpoint: server.endpoint }
    spec.files = [{ path: '/etc/shop-motd', roles: ['master', 'node'], content: { fromEnv: 'MOTD' } }]
  }, env)
  await first.run(update, env)
  savedKey = join(await bed.newFolder(), 'backup.key')
  await writeFile(savedKey, (await first.run(['export', 'backup-key'])).out)

  const { said } = await second.run(update)

  expect(planned.said).toContain(`backups.destination: unset -> "${url}"`)
  expect(said).toMatch(/Fetched the spec of shop from the cluster: revision \d+, by first/)
  expect((await second.json('update', 'cluster', 'shop')).steps).toEqual([])
  expect((await settingsOn('b')).destination).toContain(url)
  expect(await sh(host('b'), 'cat /etc/shop-motd')).toBe(env.MOTD)
  await untilMasters(admin, [...'abc'].map(host), 0)
  expect(JSON.stringify(await second.json('get', 'cluster', 'shop'))).not.toContain(first.home)
  const inEtcd = await withEtcdctl(host('a'), 'etcdctl get --prefix /holdfast/spec/')
  expect(inEtcd).toMatch(/\/settings\/\d+\n/)
  for (const secret of [accessKey.secretAccessKey, env.MOTD])
    expect(planned.said + said + inEtcd).not.toContain(secret)
  ;[{ id: earlyBackup }] = await first.json('backup', 'create', 'shop')
  for (const letter of 'abcd')
    console.log(`the agent of host-${letter} uses ${await agentKb(host(letter))} kB`)
})

test('of two different changes, the later one is refused, and both are shown', async () => {
  await second.edit((spec) => Object.assign(spec, { periodicTrial: false }))
  await first.edit(interval('20m'))
  await first.run(update)
  const before = await checksums()

  const refused = await second.start(update)

  expect(refused).toMatchObject(
    refusal(4, /cluster:\n +backups.interval.*by first.*locally:\n +periodicTrial/s),
  )
  expect(await checksums()).toEqual(before)
  await second.run(['host', 'sync', 'shop'])
  const saved = (await readdir(second.home)).filter((name) => name.includes('unapplied')).sort()
  expect(await readFile(join(second.home, saved.at(-1)), 'utf8')).toContain('periodicTrial: false')
})

test('CI applies a file from an empty home each time, and adds no backup key', async () => {
  const file = await first.file(interval('25m'))
  const { backupKeys } = await settingsOn('a')
  async function job(): Promise<string> {
    const ci = await workstation('ci')
    await ci.run(['replace', '-f', file, '--accept-new-host-keys'])
    return (await ci.run(update)).said
  }

  expect(await job()).toMatch(/backups.interval: "20m" -> "25m" \(last changed by first/)
  expect(await job()).toContain('is up to date')

  expect(await settingsOn('a')).toMatchObject({
    backupKeys,
    declaration: expect.stringContaining('interval: 25m'),
  })
})

test('a command that was suspended halfway stops, and leaves the other operator’s change alone', async () => {
  await first.edit((spec) => {
    interval('30m')(spec)
    spec.files[0].content = 'from the first'
  })
  const suspension = Promise.withResolvers<(signal: NodeJS.Signals) => void>()
  let isSuspended = false
  const suspended = first.start(update, {
    onLine(line, signal) {
      if (isSuspended || !line.includes('✓ Configure')) return
      isSuspended = true
      signal('SIGSTOP')
      suspension.resolve(signal)
    },
  })
  const signal = await Promise.race([suspension.promise, suspended.then(() => Promise.reject('it finished'))])
  onTestFinished(() => signal('SIGKILL'))
  expect(await second.start(update)).toMatchObject(refusal(4, /shop is locked by first/))
  await sleep(62_000)
  await second.edit((spec) => {
    interval('35m')(spec)
    spec.files[0].content = 'from the second'
  })
  await second.run(update)
  const before = await checksums()

  signal('SIGCONT')

  expect(await suspended).toMatchObject(refusal(4, /lost its lock on shop.*another operator took it: second/))
  expect(await checksums()).toEqual(before)
  expect(new Set(await onPool('cat /etc/shop-motd'))).toEqual(new Set(['from the second']))
  expect((await first.run(update)).said).toContain('is up to date')
})

test('a backup key is revoked while a spare is offline, and the spare catches up by itself', async () => {
  const [recipient] = /age1\w+/.exec((await second.run(['export', 'backup-key'])).out)
  expect((await first.run(['backup', 'list-keys', 'shop'])).out).toMatch(new RegExp(`${recipient}.*second@`))
  const agentOn = () =>
    sh(host('d'), 'journalctl --no-pager --boot --unit=holdfast-agent | grep -c "agent on host-d"')
  await killMachine(bed.home, host('d').machine)
  await first.run(['backup', 'revoke-key', recipient, '--cluster=shop', '--yes'])

  await restartHost(bed.home, host('d'))

  await eventually('it has the spec and the settings of the masters', 90_000, async () => {
    expect(new Set(await onPool(`cat ${specFile}`)).size).toBe(1)
    expect(await settingsOn('d')).toEqual({
      ...(await settingsOn('a')),
      node: 'host-d',
      address: host('d').address,
    })
    expect(Number(await agentOn())).toBeGreaterThan(1)
  })
  const [{ id }] = await second.json('backup', 'create', 'shop')
  const cron = await workstation('cron')
  const verify = (key: string) =>
    cron.start(['backup', 'verify', url, `--endpoint=${server.endpoint}`, '--cluster=shop', `--key=${key}`], {
      env: bucketKey,
    })
  expect(await verify(savedKey)).toMatchObject({ code: 0 })
  expect((await verify(join(second.home, 'backup.key'))).said).toContain('different key')
  await second.run(['backup', 'delete', id, '--cluster=shop', '--yes'])
  expect(JSON.stringify(await first.json('backup', 'list', 'shop'))).not.toContain(id)
})

test.each([
  ['corrupt', 1, /corrupt on host-b/, (text) => text.replace('35m', '36m')],
  ['missing', 1, /missing on host-b/, () => undefined],
  [
    'different at the same revision',
    4,
    /conflicting copies.*"35m" -> "36m"/s,
    (text) => writeRevision(JSON.parse(JSON.stringify(tryParseRevision(text, '')).replace('35m', '36m'))),
  ],
])(
  'a copy that is %s stops a change, until the operator chooses another',
  async (_, code, message, damage) => {
    const text = damage(await sh(host('b'), `cat ${specFile}`))
    await (text ? host('b').host.writeFile(specFile, text) : sh(host('b'), `rm ${specFile}`))
    const before = await checksums()

    expect(await first.start(update)).toMatchObject(refusal(code, message))

    expect(await checksums()).toEqual(before)
    await first.run(['host', 'sync', 'shop', '--from=host-a'])
    expect(new Set(await onPool(`cat ${specFile}`)).size).toBe(1)
  },
)

test('a host of another cluster at a master’s address stops changes and recoveries', async () => {
  await kubeadmCluster([host('e')])
  onTestFinished(() => killMachine(bed.home, host('e').machine))
  const moved = await second.file((spec) => Object.assign(spec.hosts[1], { address: host('e').address }))
  const before = await checksums()
  const foreign = refusal(2, /address of host-b is a node in another cluster/)

  expect(await second.start(['replace', '-f', moved, '--accept-new-host-keys'])).toMatchObject(foreign)
  expect(await second.start(update)).toMatchObject(foreign)
  expect(await second.start(['recover', 'shop'])).toMatchObject(foreign)
  expect(await second.start(['etcd', 'restore', earlyBackup, '--cluster=shop', '--yes'])).toMatchObject(
    foreign,
  )

  expect(await checksums()).toEqual(before)
  await sh(host('e'), 'test ! -e /etc/holdfast/spec.json; test ! -e /opt/holdfast')
})

test('every workstation and two masters’ disks are lost, and the runbook loses no write', async () => {
  for (const { home } of [first, second]) await rm(home, { recursive: true })
  const writer = await startWriter(admin, 10_000)
  await eventually('there are writes', 30_000, async () => expect(writer.acknowledged()).toBeGreaterThan(50))
  const written = await writer.stop({ keep: true })
  await Promise.all([...'bc'].map((letter) => reinstallHost(bed.home, host(letter))))
  second = await workstation('on-call')

  expect((await second.adopt('d')).said).toContain('holdfast recover shop')
  expect((await second.run(['backup', 'list', 'shop'])).out).toContain(earlyBackup)
  await second.run(['recover', 'shop'])
  await second.run(['recover', 'shop', '--yes'])
  await second.run(update)
  // This cluster's CNI plugin has no DaemonSet that would set up new nodes.
  await addPodNetwork(host('a'), [...'abcd'].map(host))
  await second.run(['validate', 'cluster', 'shop', '--quick', '--wait=3m'])

  expect(await written.missing()).toEqual([])
  await untilMasters(admin, [...'abc'].map(host))
  expect((await settingsOn('b')).destination).toContain(url)
}, 900_000)

test('a new workstation restores an old backup, and that does not rewind the spec', async () => {
  const third = await workstation('third')
  await third.adopt('b')
  const before = await onPool(`cat ${specFile}`)

  await third.run(['etcd', 'restore', earlyBackup, '--cluster=shop', `--key=${savedKey}`, '--yes'])

  await eventually('etcd has the newest revision again', 60_000, async () =>
    expect(await withEtcdctl(host('a'), 'etcdctl get --prefix --keys-only /holdfast/spec/')).toContain(
      `/spec/${JSON.parse(before[0]).revision}\n`,
    ),
  )
  expect(await onPool(`cat ${specFile}`)).toEqual(before)
  expect((await settingsOn('c')).declaration).toContain('interval: 35m')
})

test('the only master loses its data, and a former master still has it', async () => {
  await kubectl(host('a'), 'create', 'configmap', 'after-every-backup')
  await second.run([...convertTo('a'), '--spares=none'])
  await onPool(`test ! -e ${specFile}`, 'bcd')
  await sh(host('a'), 'rm -rf /var/lib/etcd/* /var/lib/holdfast/etcd-2*; pkill -KILL -x etcd')

  expect((await second.start(['recover', 'shop'])).said).toContain('host-c')
  await second.run(['recover', 'shop', '--from=host-c', '--yes'])

  await kubectl(host('a'), 'get', 'configmap', 'after-every-backup')
  expect(Object.keys(await votersOf(host('a')))).toEqual(['host-a'])
})

test('a new workstation repairs the only copy of the spec', async () => {
  await host('a').host.writeFile(specFile, 'garbage')
  second = await workstation('last')

  await second.adopt('a')
  await second.run(['host', 'sync', 'shop', '--from=workstation'])

  expect((await second.json('update', 'cluster', 'shop')).problems).not.toContainEqual(
    expect.objectContaining({ severity: 'error' }),
  )
  expect(tryParseRevision(await sh(host('a'), `cat ${specFile}`), '').destination).toContain(url)
})

test('a release shows its plan, and --yes applies it', async () => {
  expect((await second.run(['host', 'release', 'shop', '--dry-run'])).out).toContain(url)
  await sh(host('a'), `test -e ${specFile}`)

  await second.run(['host', 'release', 'shop', '--yes'])

  await onPool(`test ! -e ${specFile}; ! systemctl is-active holdfast-agent`)
})
