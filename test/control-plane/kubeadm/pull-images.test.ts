import { expect, test, vi } from 'vitest'
import { pullImagesOn, pullWithEtcdFallback } from '../../../src/control-plane/kubeadm/steps/pull-images.ts'
import { configurationWith } from './seen.ts'

test.each([
  ['v1.25.3', 'registry.k8s.io'],
  ['v1.24.17', 'k8s.gcr.io'],
])(
  'a cluster on the old registry pulls %s from %s, as kubeadm will',
  async (kubernetesVersion, imageRepository) => {
    const requests = []
    const agents = { run: async (_host, _task, request) => requests.push(request) }
    const context = { agents, cluster: { spec: { api: {} } }, progress() {} }

    await pullImagesOn(context, {}, { isMaster: true }, { imageRepository: 'k8s.gcr.io', kubernetesVersion })

    expect(requests).toMatchObject([{ configuration: { imageRepository } }])
  },
)

const local = { dataDir: '/data', imageTag: '3.7.4-0' }

/** @param has the registry's etcd tags. `default` is kubeadm's. */
async function chosen(has: string[], { outages = 0, ownKubeadm = '' } = {}) {
  const masters = ['', ownKubeadm].map((stdout) => ({ run: async () => ({ stdout }) }))
  const pull = async ({ etcd }) => {
    const { imageTag = 'default' } = etcd.local
    if (outages-- > 0 || !has.includes(imageTag)) throw new Error(`cannot pull ${imageTag}`)
  }
  const preferred = configurationWith({ etcd: { local } })
  const warn = vi.fn()
  const pulled = await pullWithEtcdFallback({ masters, warn } as never, preferred, pull)
  expect(warn).toHaveBeenCalledTimes(pulled === preferred ? 0 : 1)
  return pulled.etcd?.local
}

test("kubeadm's etcd image is used only if the preferred one stays unavailable", async () => {
  expect(await chosen(['3.7.4-0'])).toEqual(local)
  expect(await chosen(['3.7.4-0', 'default'], { outages: 1 })).toEqual(local)
  expect(await chosen(['default'])).toEqual({ dataDir: '/data' })
})

test('there is no fallback to an image that a master cannot get', async () => {
  await expect(chosen([])).rejects.toThrow('cannot pull')
  await expect(chosen(['default'], { ownKubeadm: '/opt/holdfast/bin/kubeadm' })).rejects.toThrow('3.7.4-0')
})
