import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { backupScript } from '../../../src/clouds/hosts/backup-script.ts'
import { parseMembers } from '../../../src/clouds/hosts/etcd-members.ts'
import { parseMemberList } from '../../../src/clouds/hosts/etcdctl.ts'
import * as scripts from '../../../src/clouds/hosts/rebuild-scripts.ts'
import { rivalsAmong } from '../../../src/clouds/hosts/surviving-data.ts'

const answer = (url: string, fields: Record<string, unknown>, serves: boolean) =>
  [
    '"ClusterID" : 10397788700784802255',
    ...Object.entries({ ...fields, Endpoint: `"${url}"` }).map(([name, value]) => `"${name}" : ${value}`),
    '',
    ...(serves ? ['serves'] : []),
  ].join('\n')

test('reads what members say, whose IDs do not fit in a number', () => {
  const leader = '16295338496780830936'
  const a = { MemberID: leader, Revision: 520, DBSize: 2000, DBSizeQuota: 9000, Leader: leader }
  const b = { ...a, MemberID: '16295338496780830937', Errors: '[memberID:1 alarm:NOSPACE ]' }
  const output = [
    'member, e224ac06c35e88d8, started, a, https://10.0.0.1:2380, https://10.0.0.1:2379, false',
    'member, e224ac06c35e88d9, started, b, https://10.0.0.2:2380, https://10.0.0.2:2379, false',
    'member, e224ac06c35e88da, started, c, https://10.0.0.3:2380, https://10.0.0.3:2379, false',
    'member, e224ac06c35e88db, unstarted, , https://10.0.0.4:2380, , true',
    answer('https://10.0.0.1:2379', a, true),
    answer('https://10.0.0.2:2379', b, true),
    answer('https://10.0.0.3:2379', { ...b, Errors: '[]' }, false),
  ].join('\n')

  const members = parseMembers(output)

  expect(members.map(({ seat, state }) => `${seat} ${state}`)).toEqual([
    'a leader',
    'b follower',
    'c stuck',
    ' silent',
  ])
  expect(members[1]).toMatchObject({ id: 'e224ac06c35e88d9', sizeBytes: 2000, errors: ['NOSPACE'] })
})

test('tells learners from voters, also before they have a name', () => {
  const output = `e224ac06c35e88d8, started, a, https://10.0.0.1:2380,https://a:2380, https://10.0.0.1:2379, false
e224ac06c35e88db, unstarted, , https://10.0.0.4:2380, , true
`

  expect(parseMemberList(output)).toEqual([
    {
      id: 'e224ac06c35e88d8',
      name: 'a',
      isLearner: false,
      peerUrls: ['https://10.0.0.1:2380', 'https://a:2380'],
    },
    { id: 'e224ac06c35e88db', name: '', isLearner: true, peerUrls: ['https://10.0.0.4:2380'] },
  ])
})

test('silent masters are a danger only if they could go on without the others', () => {
  const masters = ['a', 'b', 'c']

  expect(rivalsAmong(masters, ['b'])).toEqual([])
  expect(rivalsAmong(masters, ['b', 'c'])).toEqual(['b', 'c'])
  expect(rivalsAmong(['a'], ['a'])).toEqual(['a'])
})

test.each(Object.entries({ ...scripts, backupScript }))('%s is a valid shell script', async (_, script) => {
  await promisify(execFile)('sh', ['-n', '-c', script])
})
