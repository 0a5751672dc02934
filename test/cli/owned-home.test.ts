import { chownSync, globSync, lstatSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { workFor } from '../../src/base/system/owner.ts'
import { openFileStore } from '../../src/state/store/file.ts'
import { type TestCli, testCli } from './support.ts'

let cli: TestCli
beforeEach(() => {
  cli = testCli()
})
afterEach(() => cli.remove())

const caller = { uid: 4_000_001, gid: 4_000_002 }

const ofRoot = (): string[] =>
  globSync(['**/*', '**/.holdfast', '**/.holdfast/*'], { cwd: cli.cwd })
    .filter((path) => lstatSync(join(cli.cwd, path)).uid === 0)
    .sort()

function put(...paths: string[]): void {
  for (const path of paths.map((one) => join(cli.cwd, one))) {
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, '')
  }
}

/** Runs a command as root, lets `meanwhile` write as that command would, and ends the process. */
async function runAndExit(changes: object, meanwhile: () => void): Promise<void> {
  const callbacks: (() => void)[] = []
  await cli.run(['create', 'cluster', 'try'], { ...changes, onExit: (one) => void callbacks.push(one) })
  meanwhile()
  for (const callback of callbacks) callback()
}

describe.runIf(process.geteuid?.() === 0)('root in a user’s folders', () => {
  test('keeps only the machines, the assets and open snapshots', async () => {
    await runAndExit({ caller }, () => {
      put('home/credentials/try/kubeconfig', 'home/backup.key', 'home/backups/try/1/a', 'home/local/log')
      put('home/open/lock', 'home/open/search/snapshot.db', 'home/open/try_1/kubeconfig')
      put('cache/locks/etcd.lock', 'cache/agent/a.cjs', 'cache/assets/etcd/1/files/etcd')
    })

    expect(ofRoot()).toEqual([
      'cache/assets/etcd/1/files',
      'cache/assets/etcd/1/files/etcd',
      'home/local',
      'home/local/log',
      'home/open/try_1',
      'home/open/try_1/kubeconfig',
    ])
  })

  test('gives away nothing that is not Holdfast’s, and follows no link', async () => {
    await runAndExit({ caller }, () => {
      put('home/notes', 'outside/file')
      symlinkSync(join(cli.cwd, 'outside'), join(cli.home, 'ssh'))
    })

    expect(ofRoot()).toEqual(expect.arrayContaining(['home/notes', 'outside', 'outside/file']))
  })

  test('gives nothing away in a home of its own', async () => {
    mkdirSync(cli.home)

    await runAndExit({ caller }, () => put('home/backup.key'))

    expect(ofRoot()).toEqual(expect.arrayContaining(['home/backup.key', 'home/store/try/cluster.yaml']))
  })

  test.each([undefined, caller])(
    'gives no keys to the owner of a folder who has not called sudo',
    async (one) => {
      chownSync(cli.cwd, 4_000_009, 4_000_009)

      await cli.run(['create', 'cluster', 'try', `--state=file://${cli.cwd}/state`], { caller: one })

      expect(ofRoot()).toEqual(expect.arrayContaining(['state', 'state/try/cluster.yaml']))
    },
  )

  test('leaves the store usable at all times, because the local cloud writes there between commands', async () => {
    chownSync(cli.cwd, caller.uid, caller.gid)
    const store = openFileStore(join(cli.cwd, 'store'))
    workFor(caller.uid)

    await store.put('try/seats/a', 'kept')
    await store.put('try/locks/b', 'deleted')
    await store.delete('try/locks/b')

    expect(ofRoot()).toEqual([])
    expect(lstatSync(join(cli.cwd, 'store/.holdfast/floor'))).toMatchObject(caller)
  })
})
