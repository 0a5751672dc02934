import { textAt } from '../../base/aws/xml.ts'
import { type AwsApi, AwsRefusedError, numbered } from './api.ts'

/** Ends an instance without waiting for its agent. Succeeds if it is gone already. */
export async function terminate(api: AwsApi, machineId: string): Promise<void> {
  await api.call('ec2', 'TerminateInstances', numbered('InstanceId', [machineId])).catch((error: unknown) => {
    if (!(error instanceof AwsRefusedError && error.reason === 'InvalidInstanceID.NotFound')) throw error
  })
}

/** Older instance types only keep the output from their boot. */
export async function consoleOf(api: AwsApi, machineId: string): Promise<string> {
  const ask = (more: Record<string, string>) =>
    api.call('ec2', 'GetConsoleOutput', { InstanceId: machineId, ...more })
  const answer = await ask({ Latest: 'true' }).catch((error: unknown) => {
    if (error instanceof AwsRefusedError && error.reason === 'UnsupportedOperation') return ask({})
    throw error
  })
  return Buffer.from(textAt(answer, 'output'), 'base64').toString()
}
