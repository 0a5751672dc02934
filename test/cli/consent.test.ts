import type { Command } from 'commander'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { actingWithoutYes, buildProgram } from '../../src/cli/program.ts'
import { type TestCli, testCli } from './support.ts'

/* What each command can destroy, and with which consent. A new command fails here until it has a row. */

const rows: [what: string, consent: string[], commands: string][] = [
  [
    'changes no cluster',
    [],
    `inspect, host diagnose, host check, kubectl, shell, logs, ui, events, support-bundle, completion, version, help,
     get clusters, get instancegroups, get machines, get volumes, get events, validate cluster, component status,
     drill list, backup list, backup verify, backup kubectl, backup diff, backup list-keys, recycle-bin list,
     etcd status, certs list, fleet validate, fleet list, fleet apps, aws iam-policy, export kubeconfig,
     export monitoring, export backup-key, assets list, assets fetch, assets bundle, notifications test`,
  ],
  ['changes only a spec', [], 'host adopt, import kops, edit cluster, edit instancegroup, replace'],
  [
    'acts at once, and deletes nothing',
    [],
    `host sync, component stop, component start, component restart, drill stop, backup create, etcd defrag,
     etcd move-leader, certs revoke-kubeconfigs, certs renew, load image`,
  ],
  [
    'acts at once, and refuses to delete data',
    ['--delete-data'],
    'up, fleet up, fleet apply, fleet drain, fleet undrain',
  ],
  [
    'disrupts or costs money, and deletes no data',
    ['--yes'],
    `create cluster, demo, host release, certs rotate-ca, certs rotate-secrets-key, certs rotate-service-account-key,
     fleet create, aws self-test, host protect`,
  ],
  [
    'deletes or rolls back exactly what it is told to',
    ['--yes'],
    'backup delete, recycle-bin empty, backup restore, etcd restore, recover',
  ],
  [
    'may delete data as a side effect',
    ['--yes', '--delete-data'],
    `create instancegroup, update cluster, scale cluster, upgrade cluster, rolling-update cluster, delete cluster,
     delete instancegroup, delete instance, host add, host convert, host reboot, host reset, host gone, host replace, drill run,
     drill kill-master, backup revoke-key, fleet update, fleet upgrade, fleet delete app, restore`,
  ],
]
const table = new Map(
  rows.flatMap(([, consent, commands]) => commands.split(/,\s+/).map((words) => [words, consent] as const)),
)

const leaves = (command: Command, words: string[] = []): [string, Command][] =>
  command.commands.length > 0
    ? command.commands.flatMap((one) => leaves(one, [...words, one.name()]))
    : [[words.join(' '), command]]

const commands = leaves(buildProgram({ io: {} } as never))

test('every command has a row', () => {
  expect(commands.map(([words]) => words).sort()).toEqual([...table.keys()].sort())
})

test('every command has the flags of its row', () => {
  const flagsOf = ({ options }: Command) =>
    ['--yes', '--delete-data'].filter((flag) => options.some(({ long }) => long === flag))

  expect(new Map(commands.map(([words, command]) => [words, flagsOf(command)]))).toEqual(table)
})

test('the help says so if a command acts at once', () => {
  const atOnce = rows.filter(([what]) => what.startsWith('acts at once'))

  expect(Object.keys(actingWithoutYes)).toEqual(
    expect.arrayContaining(atOnce.flatMap(([, , commands]) => commands.split(/,\s+/))),
  )
})

describe('without --yes or a terminal', () => {
  let cli: TestCli
  beforeAll(async () => {
    cli = testCli()
    await cli.run('create cluster try --zones a,b,c'.split(' '))
  })
  afterAll(() => cli.remove())

  test.each([
    'update cluster try',
    'scale cluster try --workers 0',
    'rolling-update cluster try --force',
    'delete instancegroup nodes',
    'delete cluster try',
    'delete cluster try --keep-volumes',
  ])('`%s` changes nothing, even with --delete-data', async (words) => {
    const before = cli.snapshot()

    const { code } = await cli.run([...words.split(' '), '--delete-data'])

    expect([code, cli.snapshot()]).toEqual([0, before])
  })
})
