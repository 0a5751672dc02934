import { setTimeout as sleep } from 'node:timers/promises'
import { type AwsClient, awsError } from '../../../aws/client.ts'
import { formEncode } from '../../../aws/sign.ts'
import { HoldfastError } from '../../../common/errors.ts'
import { terminationHook } from '../tags.ts'
import type { Metadata } from './metadata.ts'

const lookEveryMs = 5_000

/**
 * Waits until the auto scaling group terminates this instance. Call the result to tell the group that it can
 * continue.
 * @see https://docs.aws.amazon.com/autoscaling/ec2/userguide/retrieving-target-lifecycle-state-through-imds.html
 */
export async function groupEndsInstance(
  metadata: Pick<Metadata, 'read'>,
  client: AwsClient,
  instance: { id: string; group(): Promise<string> },
): Promise<() => Promise<void>> {
  const target = () => metadata.read('meta-data/autoscaling/target-lifecycle-state').catch(() => '')
  while ((await target()) !== 'Terminated') await sleep(lookEveryMs)
  return async () => {
    const { status, text } = await client({
      service: 'autoscaling',
      method: 'POST',
      path: '/',
      headers: { 'content-type': 'application/x-www-form-urlencoded; charset=utf-8' },
      body: formEncode({
        Action: 'CompleteLifecycleAction',
        Version: '2011-01-01',
        AutoScalingGroupName: await instance.group(),
        InstanceId: instance.id,
        LifecycleHookName: terminationHook,
        LifecycleActionResult: 'CONTINUE',
      }),
    })
    if (status === 200) return
    const { code, message } = awsError(text)
    throw new HoldfastError(
      'aws-refused',
      `AWS refused CompleteLifecycleAction: ${code || status} ${message}`,
    )
  }
}
