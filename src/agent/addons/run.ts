import type { KubeApi } from '../../kube/api/api.ts'
import { type Duty, forEach } from '../controller.ts'
import { startKeeper } from '../installed/keeper.ts'
import { attempt } from '../scheduler.ts'
import { sleepUnlessAborted } from '../tick.ts'
import type { WorkloadsContext } from '../workloads/context.ts'
import type { Addon } from './addon.ts'
import { watchDefaultClasses, yieldingDefault } from './default-class.ts'
import { recycleBin } from './recycle-bin.ts'

const everyMs = 20_000
const retryMs = 1_000
/** Time between the cluster-wide phases and the end of `up`. */
const comingUpMs = 12_000

/**
 * Keeps the add-ons in the declared state until `signal` is aborted because another master takes over.
 * @param addons the add-ons of this cloud. Every cloud also has the recycle bin.
 */
export async function runAddons(
  addons: readonly Addon[],
  context: WorkloadsContext,
  api: () => Promise<KubeApi>,
  signal: AbortSignal,
): Promise<void> {
  const serving = new Map<string, AbortController>()
  const start = performance.now()
  const isYoung = (): boolean => performance.now() - start < comingUpMs
  const keeper = startKeeper({
    api,
    signal,
    reportWaiting: (reason) => context.reportWaiting('objects of add-ons', reason),
  })
  let keepObjects = (): void => {}
  const defaultClasses = watchDefaultClasses(api, {
    onChange: () => keepObjects(),
    reportWaiting: (reason) => context.reportWaiting('default StorageClass', reason),
    signal,
  })
  while (!signal.aborted) {
    const pauseMs = isYoung() ? comingUpMs : everyMs
    const hasSucceeded = await attempt(context, 'add-ons', async () => {
      const cluster = context.declared()
      const due = [recycleBin, ...addons].filter(({ runsPods }) => !runsPods || !isYoung())
      const components = due.map(({ name, isOn, manifests }) => ({
        name,
        isOn: isOn(cluster),
        manifests: manifests(cluster),
      }))
      keepObjects = () => {
        const defaults = defaultClasses()
        keeper.keep(
          components.map((one) => ({ ...one, manifests: yieldingDefault(one.manifests, defaults) })),
        )
      }
      keepObjects()
      await forEach(due, (addon) => keepServing(addon, addon.isOn(cluster)))
    })
    await sleepUnlessAborted(hasSucceeded ? pauseMs : retryMs, signal)
  }
  for (const controller of serving.values()) controller.abort()
  context.reportWaiting('add-ons', undefined)

  async function keepServing(addon: Addon, isOn: boolean): Promise<void> {
    const { name } = addon
    if (isOn) {
      if (!addon.serve || serving.has(name)) return
      const controller = new AbortController()
      serving.set(name, controller)
      const reportWaiting: Duty['reportWaiting'] = (part, reason) =>
        context.reportWaiting(`${name}: ${part}`, reason)
      addon.serve({ context, api, reportWaiting, signal: controller.signal })
    } else {
      serving.get(name)?.abort()
      serving.delete(name)
      await addon.withdraw?.(await api())
    }
  }
}
