import { readFileSync } from 'node:fs'
import { metricsServer } from '../../../agent/addons/metrics-server/metrics-server.ts'
import { runAddons } from '../../../agent/addons/run.ts'
import { type Duty, runController } from '../../../agent/controller.ts'
import { runAgent } from '../../../agent/seats/main.ts'
import { awsClient } from '../../../base/aws/client.ts'
import type { PersistentVolume } from '../../../kube/api/objects.ts'
import { loadBalancer } from '../addons/load-balancer.ts'
import { podIdentity } from '../addons/pod-identity.ts'
import { storage as ebsStorage } from '../addons/storage.ts'
import { agentSettingsFormat, settingsFile } from '../user-data.ts'
import { ec2 } from './ec2.ts'
import { awsInstanceProvider } from './instance-provider.ts'
import { reportLostDisks, trimVolume } from './lost-disks.ts'
import { instanceMetadata } from './metadata.ts'
import { registryCredentials } from './registry.ts'

function watchDisks(duty: Duty): void {
  const { region } = agentSettingsFormat.parse(readFileSync(settingsFile, 'utf8'), settingsFile)
  const { credentials } = instanceMetadata()
  const client = awsClient({ region, credentials, endpoint: process.env['AWS_ENDPOINT_URL'] })
  const report = reportLostDisks(ec2(client), duty.api)
  runController<PersistentVolume>(
    duty,
    'persistentvolumes',
    (volumes) => report(volumes, Date.now()),
    trimVolume,
  )
}

const storage = { ...ebsStorage, serve: watchDisks }
const addons = [storage, loadBalancer, metricsServer()]

runAgent(() => awsInstanceProvider(instanceMetadata()), {
  runAddons: (context, ...duty) => runAddons([...addons, podIdentity(context.identity)], context, ...duty),
  registryCredentials: (request) =>
    registryCredentials(request, instanceMetadata().credentials, process.env['AWS_ENDPOINT_URL']),
})
