import { setTimeout as sleep } from 'node:timers/promises'
import { type Duty, forEach } from '../agent/controller.ts'
import type { WorkloadsContext } from '../agent/workloads/context.ts'
import { messageOf } from '../common/errors.ts'
import type { KubeApi } from '../controlplane/api.ts'
import type { Addon } from './addon.ts'
import { keepInstalled, keepRemoved } from './objects.ts'

const everyMs = 20_000
const retryMs = 1_000
/** Time between the cluster-wide phases and the end of `up`. */
const comingUpMs = 12_000

/**
 * Keeps the add-ons in the declared state until `signal` is aborted because another master takes over.
 * @param addons those of this cloud
 */
export async function runAddons(
  addons: readonly Addon[],
  context: WorkloadsContext,
  api: () => Promise<KubeApi>,
  signal: AbortSignal,
): Promise<void> {
  const serving = new Map<string, AbortController>()
  const start = performance.now()
  let { cluster } = context
  while (!signal.aborted) {
    const isYoung = performance.now() - start < comingUpMs
    let pauseMs = isYoung ? comingUpMs : everyMs
    try {
      cluster = context.declared()
      await forEach(addons, async (addon) => {
        if (!addon.runsPods || !isYoung) await keep(addon)
      })
      context.say('add-ons', undefined)
    } catch (error) {
      context.say('add-ons', messageOf(error))
      pauseMs = retryMs
    }
    await sleep(pauseMs, undefined, { signal }).catch(() => {})
  }
  for (const controller of serving.values()) controller.abort()
  context.say('add-ons', undefined)

  async function keep(addon: Addon): Promise<void> {
    const { name } = addon
    const client = await api()
    if (cluster.spec.addons[name]) {
      await keepInstalled(client, addon.manifests(cluster))
      if (!addon.serve || serving.has(name)) return
      const controller = new AbortController()
      serving.set(name, controller)
      const say: Duty['say'] = (part, reason) => context.say(`${name}: ${part}`, reason)
      addon.serve({ context, api, say, signal: controller.signal })
    } else {
      serving.get(name)?.abort()
      serving.delete(name)
      await addon.withdraw?.(client)
      await keepRemoved(client, addon.manifests(cluster))
    }
  }
}
