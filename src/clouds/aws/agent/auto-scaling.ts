import { type AwsClient, awsError } from '../../../base/aws/client.ts'
import { formEncode } from '../../../base/aws/sign.ts'
import { HoldfastError } from '../../../base/errors.ts'

/** The calls to EC2 Auto Scaling that an agent makes. @throws HoldfastError `aws-refused` */
export async function callAutoScaling(
  client: AwsClient,
  action:
    | 'CompleteLifecycleAction'
    | 'RecordLifecycleActionHeartbeat'
    | 'TerminateInstanceInAutoScalingGroup',
  parameters: Record<string, string>,
): Promise<void> {
  const { status, text } = await client({
    service: 'autoscaling',
    method: 'POST',
    path: '/',
    headers: { 'content-type': 'application/x-www-form-urlencoded; charset=utf-8' },
    body: formEncode({ Action: action, Version: '2011-01-01', ...parameters }),
  })
  if (status === 200) return
  const { code, message } = awsError(text)
  throw new HoldfastError('aws-refused', `AWS refused ${action}: ${code || status} ${message}`)
}
