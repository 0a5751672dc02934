import { expect, test } from 'vitest'
import { awsClient } from '../../../src/base/aws/client.ts'
import { bucketFiles } from '../../../src/clouds/aws/bucket.ts'
import { refusal, type Scripted, scriptedAws } from '../../aws-emulator/scripted.ts'

async function bucketThatAnswers(answer: Scripted) {
  const { options } = await scriptedAws(() => answer)
  return bucketFiles(awsClient(options), options.region, { bucket: 'state', prefix: '' })
}

test.each([
  { ...refusal(301, 'PermanentRedirect'), headers: { 'x-amz-bucket-region': 'us-west-2' } },
  refusal(400, 'AuthorizationHeaderMalformed', '<Region>us-west-2</Region>'),
])('a bucket in another region blocks an update: $status', async (answer) => {
  const files = await bucketThatAnswers(answer)
  const message = expect.stringMatching(/us-west-2.*eu-west-1/)

  expect(await files.problems()).toMatchObject([{ severity: 'error', blocks: 'update', message }])
  expect(await files.has('program')).toBe(false)
  await expect(files.uploadTemplate('try', '{}')).rejects.toMatchObject({ message })
})

test('one in the same region does not', async () => {
  const files = await bucketThatAnswers({
    status: 200,
    body: '',
    headers: { 'x-amz-bucket-region': 'eu-west-1' },
  })

  expect(await files.problems()).toEqual([])
})

test.each([refusal(403, 'AccessDenied'), { status: 200, body: '' }])(
  'status $status without a list does not mean that a program is missing',
  async (answer) => {
    const files = await bucketThatAnswers(answer)

    await expect(files.has('program')).rejects.toMatchObject({ code: 'aws-refused' })
  },
)
