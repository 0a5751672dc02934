import { whyNotStartedYet } from '../../state/store/heartbeats.ts'
import { type Check, outcome } from './check.ts'

/** Only a machine's own agent sees its controller-manager and scheduler, and why a component crashes. */
export const componentsStarted: Check = {
  name: 'first-start',
  title: 'The components of new machines have started',
  async run(context) {
    const asked = (await context.inventory()).machines.map(async ({ id }) => {
      const why = whyNotStartedYet(await context.heartbeat(id))
      return why === undefined ? [] : `${id}: ${why.replaceAll('; ', ', ')}`
    })
    return outcome((await Promise.all(asked)).flat(), 'none is crashing')
  },
}
