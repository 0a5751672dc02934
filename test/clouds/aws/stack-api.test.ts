import { expect, test } from 'vitest'
import { parseXml } from '../../../src/base/aws/xml.ts'
import type { AwsApi } from '../../../src/clouds/aws/api.ts'
import { deployStack } from '../../../src/clouds/aws/stack-api.ts'

/** moto has no rollbacks. This stack changes its state with each call that `after` names. */
function stackThat(after: Record<string, string>) {
  const calls: string[] = []
  let status = 'UPDATE_ROLLBACK_FAILED'
  const tags = '<Tags><member><Key>holdfast/cluster</Key><Value>try</Value></member></Tags>'
  const api = {
    region: 'us-east-1',
    all: async () => [parseXml(`<StackStatus>${status}</StackStatus>${tags}`)],
    async call(_: string, action: string) {
      if (action !== 'DescribeStackEvents') calls.push(action)
      status = after[action] ?? status
      return parseXml('')
    },
  } as unknown as AwsApi
  const work = { onProgress() {}, stop: new AbortController().signal }
  return { calls, deploy: () => deployStack(api, { cluster: 'try' }, 'url', work) }
}

test('a rollback that failed is continued before the next change', async () => {
  const { calls, deploy } = stackThat({
    ContinueUpdateRollback: 'UPDATE_ROLLBACK_COMPLETE',
    UpdateStack: 'UPDATE_COMPLETE',
  })

  await deploy()

  expect(calls).toEqual(['ContinueUpdateRollback', 'UpdateStack'])
})

test('if it fails again, the stack stays, and the error says how to skip the resource', async () => {
  const { calls, deploy } = stackThat({})

  await expect(deploy()).rejects.toMatchObject({
    code: 'aws-stack-failed',
    remedy: expect.stringContaining('--resources-to-skip'),
  })

  expect(calls).toEqual(['ContinueUpdateRollback'])
})
