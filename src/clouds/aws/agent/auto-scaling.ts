import { type AwsClient, awsError } from '../../../base/aws/client.ts'
import { HoldfastError } from '../../../base/errors.ts'
import { queryRequest } from '../api.ts'

/** The calls to EC2 Auto Scaling that an agent makes. @throws HoldfastError `aws-refused` */
export async function callAutoScaling(
  client: AwsClient,
  action:
    | 'CompleteLifecycleAction'
    | 'RecordLifecycleActionHeartbeat'
    | 'TerminateInstanceInAutoScalingGroup',
  parameters: Record<string, string>,
): Promise<void> {
  const { status, text } = await client(queryRequest('autoscaling', action, parameters))
  if (status === 200) return
  const { code, message } = awsError(text)
  throw new HoldfastError('aws-refused', `AWS refused ${action}: ${code || status} ${message}`)
}
