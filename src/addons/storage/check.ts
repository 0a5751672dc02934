import { type Check, failed, passed } from '../../checks/check.ts'
import type { KubeObject } from '../../controlplane/api.ts'
import { isDefaultClass, storageClasses } from '../default-class.ts'

export const storageCheck: Check = {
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
