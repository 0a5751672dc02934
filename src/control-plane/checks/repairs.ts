import { repairDuty, repairsIn } from '../../state/store/heartbeats.ts'
import { type Check, passed } from './check.ts'

/** The coordinating master reports machines that have been broken for 15 s. */
export const noRepairs: Check = {
  name: 'repairs',
  title: 'No machine needs a repair',
  async run(context) {
    const { machines } = await context.inventory()
    const masters = machines.filter(({ role }) => role === 'master')
    const heartbeats = await Promise.all(masters.map(({ id }) => context.heartbeat(id)))
    const repairs = repairsIn(heartbeats)
    const notes = [
      ...machines.flatMap(({ id }) => (repairs.has(id) ? [`${id}: ${repairs.get(id)}`] : [])),
      ...heartbeats.flatMap((heartbeat) => {
        const trouble = heartbeat?.waiting[repairDuty]
        return trouble === undefined ? [] : [`${heartbeat?.machine} cannot repair machines: ${trouble}`]
      }),
    ]
    if (notes.length === 0) return passed('no machine is reported as broken')
    return { ...passed(notes.join('; ')), note: 'warning' }
  },
}
