import { isOurs, type Service } from '../../agent/addons/load-balancer/addresses.ts'
import { type ApiCheck, outcome } from './check.ts'

export const loadBalancerCheck: ApiCheck = {
  name: 'load-balancer',
  title: 'Services of type LoadBalancer have addresses',
  async run(context) {
    const services = (await context.objects<Service>('/api/v1/services')).filter(isOurs)
    const waiting = services.filter(({ status }) => !status?.loadBalancer?.ingress?.length)
    return outcome(
      waiting.map(({ metadata }) => `${metadata?.namespace}/${metadata?.name} has none`),
      services.length > 0 ? `${services.length} have one` : 'there are none',
    )
  },
}
