import { expect, test } from 'vitest'
import { HoldfastError } from '../../../src/base/errors.ts'
import { surveyHosts } from '../../../src/control-plane/kubeadm/etcd/survey.ts'
import { retirementProblems } from '../../../src/control-plane/kubeadm/preflight/retirement.ts'

const failing = (code) => (name) => ({
  name,
  run: () => Promise.reject(new HoldfastError(code, 'failed', { remedy: 'Its own remedy.' })),
})
const remedy = expect.stringContaining('Its own remedy.')

test.each([
  ['host-login-failed', { notReady: 'no kubelet' }, true],
  ['host-key-unknown', { memberError: 'no relay' }, true],
  ['host-login-failed', { notReady: 'down', memberError: 'down' }, false],
  ['host-unreachable', {}, false],
])('after %s, a master with %o keeps its member: %s', async (code, state, isKept) => {
  const nodes = [{ name: 'a', member: 'voter', unreachable: 'failed', ...state }]

  const problems = await retirementProblems(failing(code), { nodes, facts: new Map() }, ['a'])

  expect(problems).toMatchObject(isKept ? [{ severity: 'error', remedy }] : [])
})

test.each(['host-login-failed', 'host-key-unknown'])(
  'recovery skips a master with %s only if it is gone',
  async (code) => {
    const context = {
      cluster: { metadata: { name: 'farm' }, spec: {} },
      masters: [failing(code)('a')],
      wanted: ['a'],
      etcd: () => Promise.reject(new Error('down')),
    }
    const survey = (gone) => surveyHosts(context, { gone, backups: async () => [] }, () => {})

    await expect(survey([])).rejects.toMatchObject({ code, remedy })
    expect(await survey(['a'])).toMatchObject({ unreachableVoters: [] })
  },
)
