import { expect, test } from 'vitest'
import { apiEnvironment } from '../../src/agent/core-dns.ts'

test('CoreDNS uses the endpoint only if its pods are sure to reach it', () => {
  const endpoint = { address: '10.213.0.1', port: 8443 }

  expect(apiEnvironment(endpoint, 'vxlan').map(({ value }) => value)).toEqual(['10.213.0.1', '8443'])
  expect(apiEnvironment(endpoint, 'cni')).toEqual([])
  expect(apiEnvironment({ ...endpoint, address: 'api.example.com' }, 'vxlan')).toEqual([])
})
