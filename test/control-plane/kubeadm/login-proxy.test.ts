import { expect, test } from 'vitest'
import { keepingProxy } from '../../../src/control-plane/kubeadm/host/login-proxy.ts'

const proxy = { https_proxy: 'http://own:3128' }
const both = (value: string) => ({ ...proxy, NO_PROXY: value, no_proxy: value })

test.each<[string, object, object]>([
  ['no proxy', { GOGC: '50' }, {}],
  ['no exceptions', proxy, both('api.shop.internal,10.0.0.1')],
  ['only the network', { ...proxy, no_proxy: '10.0.0.0/8' }, both('10.0.0.0/8,api.shop.internal')],
  ['all exceptions', both('.internal,10.0.0.1'), both('.internal,10.0.0.1')],
])("an upgrade ignores the login's proxy on a master with %s", (_, variables, expected) => {
  const env = Object.entries(variables).map(([name, value]) => ({ name, value }))
  const manifest = JSON.stringify({ spec: { containers: [{ name: 'kube-scheduler', env }] } })

  const all = { HTTPS_PROXY: 'login', ...keepingProxy(manifest, ['api.shop.internal', '10.0.0.1']) }

  expect(Object.fromEntries(Object.entries(all).filter(([, value]) => value))).toEqual(expected)
})
