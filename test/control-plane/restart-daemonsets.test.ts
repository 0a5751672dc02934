import { expect, test } from 'vitest'
import { localHost } from '../../src/base/exec/local.ts'
import { renewCniTokens } from '../../src/control-plane/restart-daemonsets.ts'
import { seatRotation } from '../../src/control-plane/seats/rotate.ts'
import { openMemoryStore } from '../../src/state/store/memory.ts'

const podOf = (name: string, path: string) => ({
  metadata: { namespace: 'kube-system', name, ownerReferences: [{ kind: 'DaemonSet', name }] },
  spec: {
    nodeName: 'd',
    containers: [{}],
    initContainers: [{ volumeMounts: [{ name: 'host', mountPath: '/host' }] }],
    volumes: [{ name: 'host', hostPath: { path } }],
  },
})

/** A cluster with a pod network and a monitor on the node `d`. @param done gets the name of each deleted pod */
const apiOf = (done: string[]) => ({
  async each(path: string, use) {
    if (path === '/api/v1/pods') [podOf('network', '/etc/cni/net.d'), podOf('monitor', '/')].forEach(use)
  },
  delete: async (path: string) => done.push(path.split('/').at(-1)),
})

const cases = [
  [['10-calico.conflist', 'calico-kubeconfig'], ['network']],
  [['00-multus.conf', 'multus.d'], ['network']],
  [['10-flannel.conflist'], []],
]

test.each(cases)('with the CNI files %j, a new key for tokens restarts %j', async (cniFiles, restarted) => {
  const done: string[] = []

  await renewCniTokens(apiOf(done) as never, [{ name: 'd', cniFiles }], () => {})

  expect(done).toEqual(restarted)
})

test.each(cases)(
  'so does a rotation in a cloud: %j restarts %j after kubelet',
  async (cniFiles, restarted) => {
    const done: string[] = []
    async function run(words: string[], options) {
      if (words[0] === 'systemctl') return done.push(words.at(-1))
      const own = words.map((word) =>
        word.replace('ls /etc/cni/net.d', `printf "%s\\n" ${cniFiles.join(' ')}`),
      )
      return localHost().run(own as never, options)
    }
    const cloud = {
      observe: async () => ({ machines: [{ id: 'd', role: 'node' }] }),
      host: async () => ({ name: 'd', run }),
    }
    const rotation = seatRotation({ cloud, cluster: 'try', store: openMemoryStore() } as never)
    const { steps } = await rotation.planRotation('service-account-key')
    const runner = { step: (_, use) => use(() => {}), withApi: (use) => use(apiOf(done)) }

    await steps.find((step) => step.action === 'renew').run(runner)

    expect(done).toEqual(['kubelet', ...restarted])
  },
)
