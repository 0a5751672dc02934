import { carryAddresses } from '../../addons/load-balancer/carry.ts'
import { loadBalancer } from '../../addons/load-balancer/load-balancer.ts'
import { metricsServer } from '../../addons/metrics-server/metrics-server.ts'
import { runAddons } from '../../addons/run.ts'
import { storage } from '../../addons/storage/storage.ts'
import { runAgent } from '../../agent/main.ts'
import { localSurroundings } from './surroundings-client.ts'

const addons = [storage, loadBalancer(), metricsServer()]

runAgent(async () => localSurroundings(), {
  runAddons: (...duty) => runAddons(addons, ...duty),
  serveNode: carryAddresses,
})
