import type { LocalMachine, LocalVolume } from '../../../src/clouds/local/types.ts'

export const sampleMachine = (cluster: string, id: string): LocalMachine => ({
  id,
  cluster,
  group: id.slice(0, -6),
  role: 'node',
  zone: 'a',
  address: '10.0.0.2',
  device: `hf-000000-${id.slice(-5)}`,
  state: 'running',
  bootedAt: '2030-01-01T00:00:00.000Z',
})

export const sampleVolume = (cluster: string, id: string): LocalVolume => ({
  id,
  cluster,
  seat: 'a',
  etcd: 'main',
  zone: 'a',
  sizeGib: 1,
})
