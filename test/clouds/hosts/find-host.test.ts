import { expect, test } from 'vitest'
import { findHost } from '../../../src/clouds/hosts/cloud.ts'

const cluster = (name: string, ...hosts: string[]) => ({
  metadata: { name },
  spec: { hosts: hosts.map((host) => ({ name: host, address: `${host}.${name}` })) },
})
const clusters = [cluster('prod', 'cp1', 'only'), cluster('staging', 'cp1')]
const find = (name: string, ...inUse: string[]) => findHost(clusters, name, new Set(inUse)).host.address

test('a name that two clusters have leads to the one that the command works on', () => {
  expect(find('cp1', 'staging')).toBe('cp1.staging')
  expect(find('cp1', 'prod')).toBe('cp1.prod')
  expect(find('only')).toBe('only.prod')
})

test('if that is unclear, it leads to none', () => {
  expect(() => find('cp1')).toThrow('prod, staging')
  expect(() => find('cp1', 'prod', 'staging')).toThrow('prod, staging')
  expect(() => find('other')).toThrow(expect.objectContaining({ code: 'machine-not-found' }))
})
