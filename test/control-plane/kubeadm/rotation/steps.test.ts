import { expect, test } from 'vitest'
import { renewCniTokens } from '../../../../src/control-plane/kubeadm/rotation/rotate.ts'
import { seenWith } from '../seen.ts'

const podOf = (name: string, path: string) => ({
  metadata: { namespace: 'kube-system', name, ownerReferences: [{ kind: 'DaemonSet', name }] },
  spec: {
    nodeName: 'd',
    containers: [{}],
    initContainers: [{ volumeMounts: [{ name: 'host', mountPath: '/host' }] }],
    volumes: [{ name: 'host', hostPath: { path } }],
  },
})

test.each([
  [['10-calico.conflist', 'calico-kubeconfig'], ['network']],
  [['00-multus.conf', 'multus.d'], ['network']],
  [['10-flannel.conflist'], []],
])('with the CNI files %j, a new key for tokens restarts %j', async (cniFiles, restarted) => {
  const deleted: string[] = []
  const api = {
    each: async (_, use) => [podOf('network', '/etc/cni/net.d'), podOf('monitor', '/')].forEach(use),
    delete: async (path: string) => deleted.push(path.split('/').at(-1)),
  }
  const observe = async () => seenWith({ facts: { d: { cniFiles } } })

  await renewCniTokens({ observe, api: async () => api, progress: () => {} } as never)

  expect(deleted).toEqual(restarted)
})
