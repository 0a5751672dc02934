import { announceAddresses } from '../../agent/addons/load-balancer/announce.ts'
import { loadBalancer } from '../../agent/addons/load-balancer/load-balancer.ts'
import { metricsServer } from '../../agent/addons/metrics-server/metrics-server.ts'
import { runAddons } from '../../agent/addons/run.ts'
import { storage } from '../../agent/addons/storage/storage.ts'
import { readIfThere } from '../../agent/files.ts'
import { runAgent } from '../../agent/seats/main.ts'
import { localInstanceProvider } from './instance-provider.ts'
import { bootScriptFile, networkIn } from './machine/boot.ts'

const addons = [storage, loadBalancer(), metricsServer()]

runAgent(async () => localInstanceProvider(), {
  runAddons: (...duty) => runAddons(addons, ...duty),
  bootNetwork: async () => networkIn((await readIfThere(bootScriptFile)) ?? ''),
  serveNode: announceAddresses,
})
