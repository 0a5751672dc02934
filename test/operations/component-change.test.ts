import { expect, test } from 'vitest'
import { changeMachine } from '../../src/operations/components/change.ts'

test.each([
  [{ state: 'down' }, 'because containerd is down', 'component start containerd'],
  [
    { state: 'unknown', why: 'no response within 10 s' },
    'did not respond: no response within 10 s',
    'try again',
  ],
])('no container is stopped while containerd is %o', async (status, message, remedy) => {
  const own = [{ machine: 'one', component: 'containerd', ready: false, ...status }]
  const change = { machine: 'one', own, stopped: [], wanted: ['kube-scheduler'], withoutQuorum: [] }

  await expect(changeMachine({}, 'stop', change)).rejects.toMatchObject({
    code: 'component-not-changed',
    message: expect.stringContaining(message),
    remedy: expect.stringContaining(remedy),
  })
})
