import { listAssets } from '../src/assets/list.ts'

/** Test machines reach no registry, so Go has to build the last two even where everything else was downloaded. */
export const missingImages = async (kubernetesVersion: string, cache: string): Promise<string[]> =>
  (await listAssets({ kubernetesVersion, cache }))
    .filter(({ name, present }) => !present && ['images', 'metrics-server', 'probe'].includes(name))
    .map(({ name }) => name)
