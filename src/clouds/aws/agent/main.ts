import { metricsServer } from '../../../addons/metrics-server/metrics-server.ts'
import { runAddons } from '../../../addons/run.ts'
import { runAgent } from '../../../agent/main.ts'
import { loadBalancer } from '../addons/load-balancer.ts'
import { podIdentity } from '../addons/pod-identity.ts'
import { storage } from '../addons/storage.ts'
import { instanceMetadata } from './metadata.ts'
import { registryCredentials } from './registry.ts'
import { awsSurroundings } from './surroundings.ts'

const addons = [storage, loadBalancer, metricsServer()]

runAgent(() => awsSurroundings(instanceMetadata()), {
  runAddons: (context, ...duty) => runAddons([...addons, podIdentity(context.identity)], context, ...duty),
  registryCredentials: (question) =>
    registryCredentials(question, instanceMetadata().credentials, process.env['AWS_ENDPOINT_URL']),
})
