import { recycleBin } from '../src/agent/addons/recycle-bin.ts'
import { storage } from '../src/agent/addons/storage/storage.ts'
import { ownApi } from '../src/agent/node/own-api.ts'
import { reportWaiting } from '../src/agent/program.ts'
import type { WorkloadsContext } from '../src/agent/workloads/context.ts'

/** Runs the controllers that read volumes, as the workloads process does. */
const [kubeconfig = ''] = process.argv.slice(2)
const context = { declared: () => ({ spec: { recycleBin: {} } }) } as WorkloadsContext

for (const addon of [recycleBin, storage])
  addon.serve?.({ context, api: ownApi(kubeconfig), reportWaiting, signal: new AbortController().signal })
