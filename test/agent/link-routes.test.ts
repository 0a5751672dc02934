import { expect, test } from 'vitest'
import { linkRoutes } from '../../src/agent/node/keep-network.ts'

const [serviceCidr, gateway] = ['10.96.0.0/12', '169.254.1.1/32']

test.each([
  ['a machine with Calico and no egress', 'calico', true, false, [serviceCidr, gateway]],
  ['a machine with its own plugin and no egress', 'cni', true, false, [serviceCidr, gateway]],
  ['a machine with the built-in network and no egress', 'vxlan', true, false, [serviceCidr]],
  ['a machine with Calico and egress', 'calico', true, true, [serviceCidr]],
  ['an isolated host with the Calico preset', 'calico', false, false, [serviceCidr, gateway]],
  ['an isolated host with another preset', 'flannel', false, false, [serviceCidr]],
  ['a host with a preset and a default route', 'calico', false, true, []],
  ['an adopted host, whose routes are not ours', 'cni', false, false, []],
] as const)('the link routes of %s', (_, kind, routesServices, hasDefaultRoute, expected) => {
  expect(linkRoutes({ kind, serviceCidr }, { routesServices, hasDefaultRoute })).toEqual(expected)
})
