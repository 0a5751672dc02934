import { isDefaultClass, storageClasses } from '../../agent/addons/default-class.ts'
import { claimsWithoutData, dataLost, type Volume } from '../../agent/addons/storage/volumes.ts'
import type { KubeObject } from '../../kube/api/api.ts'
import { type ApiCheck, failed, passed } from './check.ts'

export const storageCheck: ApiCheck = {
  name: 'storage',
  title: 'Storage: there is a default StorageClass',
  async run(context) {
    const classes = await context.objects<KubeObject>(storageClasses)
    const names = classes.filter(isDefaultClass).map(({ metadata }) => metadata?.name)
    if (names.length > 0) return passed(names.join(', '))
    if (!classes.some(({ metadata }) => metadata?.name === 'standard')) return failed('there is none')
    return { ...passed('there is none, so claims have to name their class'), note: 'warning' }
  },
}

/** Only a warning, because the cluster works. */
export const claimsCheck: ApiCheck = {
  name: 'claims',
  title: 'Storage: claims have their data',
  async run(context) {
    const [volumes, { claims = [] }, nodes] = await Promise.all([
      context.objects<Volume>('/api/v1/persistentvolumes'),
      context.inventory(),
      context.nodes(),
    ])
    const lost = claimsWithoutData(
      volumes,
      claims.map(({ id }) => id),
      nodes,
    )
    if (lost.length === 0) return passed('none is lost')
    const remedy = `Delete such a claim, or put its data back and remove the annotation ${dataLost} from its volume or node`
    return { ...passed(`the data of ${lost.join(', ')} is gone. ${remedy}`), note: 'warning' }
  },
}
