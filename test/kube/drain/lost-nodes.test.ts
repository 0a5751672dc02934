import { expect, test, vi } from 'vitest'
import { leaveLostNodes, replacedWithin } from '../../../src/kube/drain/lost-nodes.ts'

const everything = [{ operator: 'Exists', effect: 'NoExecute' }]
const byDefault = [{ key: 'node.kubernetes.io/unreachable', operator: 'Exists', tolerationSeconds: 300 }]

const podOf = (name, nodeName, { kind = 'ReplicaSet', owner = name, ...spec } = {}) => ({
  metadata: {
    name,
    namespace: 'net',
    uid: name,
    ownerReferences: [{ kind, name: owner, uid: owner, controller: true }],
  },
  spec: { nodeName, restartPolicy: 'Always', tolerations: everything, ...spec },
})

/** Its scheduler takes a moment, and picks the first node with room, dead or not. */
function clusterWith(pods, { replaces = true, room = '110' } = {}) {
  const rooms = { b: room, c: room, a: '110' }
  const api = {
    tryGet: async (path) => {
      const name = path.split('/').at(-1)
      return name in rooms ? { metadata: { name }, status: { capacity: { pods: '110' } } } : undefined
    },
    each: async (_, onPod) => pods.forEach((pod) => void onPod(pod)),
    async patch(path, { status }) {
      rooms[path.split('/').at(-2)] = status.allocatable.pods
    },
    async delete(path) {
      const pod = pods.find(({ metadata }) => path.endsWith(`/${metadata.name}`))
      pod.metadata.deletionTimestamp = '2027-01-01T00:00:00Z'
      if (!replaces) return
      const next = podOf(`${pod.metadata.name}-new`, undefined, {
        owner: pod.metadata.ownerReferences[0].uid,
      })
      pods.push(next)
      setTimeout(() => {
        next.spec.nodeName = Object.keys(rooms).find((name) => rooms[name] !== '0')
      }, 20)
    },
  }
  const active = () =>
    pods.flatMap(({ metadata, spec }) =>
      metadata.deletionTimestamp ? [] : `${metadata.name}@${spec.nodeName}`,
    )
  return { api, rooms, active }
}

const mounting = (source, readOnly = false) => ({
  volumes: [{ name: 'data', ...source }],
  containers: [{ volumeMounts: [{ name: 'data', readOnly }] }],
})

const untouched = { a: '110', b: '110', c: '110' }

test('replicas that tolerate every taint move to a live node, and the lost nodes keep their room', async () => {
  const { api, rooms, active } = clusterWith([
    podOf('typha-1', 'b', { owner: 'typha' }),
    podOf('typha-2', 'c', { owner: 'typha' }),
    podOf('operator', 'a'),
  ])

  expect(await leaveLostNodes(api, ['b', 'c', 'only-etcd'])).toEqual(['net/typha-1', 'net/typha-2'])

  expect(active()).toEqual(['operator@a', 'typha-1-new@a', 'typha-2-new@a'])
  expect(rooms).toEqual(untouched)
})

test('an ordinary pod is left to Kubernetes, unless it has no replica on a live node', async () => {
  const replica = (name, node) => podOf(name, node, { owner: name.split('-')[0], tolerations: byDefault })
  const { api, active } = clusterWith([
    replica('dns-1', 'a'),
    replica('dns-2', 'b'),
    replica('web-1', 'b'),
    replica('web-2', 'c'),
  ])

  await leaveLostNodes(api, ['b', 'c'])

  expect(active()).toEqual(['dns-1@a', 'dns-2@b', 'web-1-new@a', 'web-2-new@a'])
})

test.each([
  ['of a StatefulSet', { kind: 'StatefulSet' }],
  ['of a DaemonSet', { kind: 'DaemonSet' }],
  ['with a PVC', { volumes: [{ persistentVolumeClaim: { claimName: 'data' } }] }],
  ['with an ephemeral volume', { volumes: [{ ephemeral: {} }] }],
  ['with an iSCSI disk', mounting({ iscsi: {} })],
  ['with an NFS share', mounting({ nfs: {} })],
  ['with an inline CSI volume', mounting({ csi: {} })],
  ['that writes to its host', mounting({ hostPath: {} })],
])('a pod %s stays', async (_, spec) => {
  const { api, active } = clusterWith([podOf('one', 'b', spec)])

  expect(await leaveLostNodes(api, ['b'])).toEqual([])

  expect(active()).toEqual(['one@b'])
})

test.each([
  ["reads from its host, as Calico's operator does", mounting({ hostPath: {} }, true)],
  ['has scratch space', mounting({ emptyDir: {} })],
  ['mounts a Secret', mounting({ secret: {} })],
])('a pod that %s moves', async (_, spec) => {
  const { api, active } = clusterWith([podOf('one', 'b', spec)])

  await leaveLostNodes(api, ['b', 'c'])

  expect(active()).toEqual(['one-new@a'])
})

test('a pod that cannot be deleted is named, and the others still move', async () => {
  const { api, rooms, active } = clusterWith([podOf('web', 'b'), podOf('guarded', 'b'), podOf('typha', 'c')])
  const refusing = (path) =>
    path.endsWith('/guarded') ? Promise.reject(new Error('a webhook denies it')) : api.delete(path)

  await expect(leaveLostNodes({ ...api, delete: refusing }, ['b', 'c'])).rejects.toThrow(
    /net\/guarded.*a webhook denies it/,
  )

  expect(active()).toEqual(['guarded@b', 'web-new@a', 'typha-new@a'])
  expect(rooms).toEqual(untouched)
})

test('a replacement that never appears is named, and the nodes get their room back', async ({
  onTestFinished,
}) => {
  const spy = vi.spyOn(replacedWithin, 'timeoutMs', 'get').mockReturnValue(0)
  onTestFinished(() => spy.mockRestore())
  const { api, rooms } = clusterWith([podOf('typha', 'b')], { replaces: false })

  await expect(leaveLostNodes(api, ['b', 'c'])).rejects.toThrow(
    'net/typha was deleted, but has no replacement',
  )

  expect(rooms).toEqual(untouched)
})

test('a rerun gives back the room that a killed run had taken', async () => {
  const { api, rooms } = clusterWith([], { room: '0' })

  await leaveLostNodes(api, ['b', 'c'])

  expect(rooms).toEqual(untouched)
})
