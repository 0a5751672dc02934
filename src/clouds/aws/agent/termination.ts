import { setTimeout as sleep } from 'node:timers/promises'
import type { AwsClient } from '../../../aws/client.ts'
import { terminationHook } from '../tags.ts'
import { callAutoScaling } from './auto-scaling.ts'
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
  return async () =>
    callAutoScaling(client, 'CompleteLifecycleAction', {
      AutoScalingGroupName: await instance.group(),
      InstanceId: instance.id,
      LifecycleHookName: terminationHook,
      LifecycleActionResult: 'CONTINUE',
    })
}
