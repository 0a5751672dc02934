import { describe, expect, test } from 'vitest'
import type { Manifest } from '../../../src/agent/addons/addon.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { exclusionLabelChanges, loadBalancer } from '../../../src/clouds/aws/addons/load-balancer.ts'
import { storage } from '../../../src/clouds/aws/addons/storage.ts'
import type { Node } from '../../../src/kube/api/objects.ts'
import { declare } from '../../operations/support.ts'

const { cluster } = declare()

interface Pod {
  containers: { name: string; image: string; args: string[]; volumeMounts?: { name: string }[] }[]
  volumes?: { name: string; hostPath?: { path: string } }[]
  hostNetwork?: boolean
  nodeSelector?: object
  serviceAccountName?: string
}

const podsOf = (manifests: readonly Manifest[]): Record<string, Pod> =>
  Object.fromEntries(
    manifests.flatMap(({ metadata, spec }) => {
      const { template } = (spec ?? {}) as { template?: { spec: Pod } }
      return template ? [[metadata.name, template.spec]] : []
    }),
  )

describe.each(kubernetes.minorVersions.map((minor) => `${minor}.1`))(
  'add-ons for Kubernetes %s',
  (kubernetesVersion) => {
    const spec = { ...cluster.spec, kubernetesVersion }
    const manifests = [storage, loadBalancer].flatMap((addon) => addon.manifests({ ...cluster, spec }))
    const pods = podsOf(manifests)

    test('use images of exact versions', () => {
      const images = Object.values(pods).flatMap(({ containers }) => containers.map(({ image }) => image))

      expect(images.length).toBeGreaterThanOrEqual(7)
      expect(images.filter((image) => !/^registry\.k8s\.io\/[a-z/-]+:v\d+\.\d+\.\d+$/.test(image))).toEqual(
        [],
      )
    })

    test('reach the metadata service, and use AWS’s rights only on masters', () => {
      const accounts = manifests
        .filter(({ kind }) => kind === 'ServiceAccount')
        .map(({ metadata }) => metadata.name)

      expect(Object.values(pods).map(({ hostNetwork }) => hostNetwork)).toEqual([true, true, true])
      expect(accounts).toHaveLength(2)
      for (const name of accounts)
        expect(pods[name]).toMatchObject({
          serviceAccountName: name,
          nodeSelector: { 'node-role.kubernetes.io/control-plane': '' },
        })
      expect(pods['ebs-csi-node']).not.toHaveProperty('serviceAccountName')
    })
  },
)

test('claims, kubelet and driver name the same provisioner', () => {
  const manifests = storage.manifests(cluster)
  const named = (kind: string) => manifests.find((one) => one.kind === kind)
  const driver = named('CSIDriver')?.metadata.name
  const { containers = [], volumes = [] } = podsOf(manifests)['ebs-csi-node'] ?? {}
  const folder = `/var/lib/kubelet/plugins/${driver}`

  expect(named('StorageClass')).toMatchObject({
    provisioner: driver,
    parameters: { type: 'gp3', encrypted: 'true' },
    volumeBindingMode: 'WaitForFirstConsumer',
  })
  expect(containers.at(-1)?.args).toContain(`--kubelet-registration-path=${folder}/csi.sock`)
  expect(volumes.map(({ hostPath }) => hostPath?.path)).toContain(folder)
})

// The calls of external-provisioner 6.4.1, in pkg/controller.
test.each([
  ['volumesnapshots', ['get', 'list', 'update']],
  ['volumesnapshotcontents', ['get']],
])('the provisioner may use %s, for a claim that starts from a snapshot', (resource, verbs) => {
  const { rules } = storage.manifests(cluster).find(({ kind }) => kind === 'ClusterRole')

  expect(rules.find(({ resources }) => resources.includes(resource))).toMatchObject({
    apiGroups: ['snapshot.storage.k8s.io'],
    verbs: expect.arrayContaining(verbs),
  })
})

test('volumes of pods exist', () => {
  const pods = Object.values(podsOf([...storage.manifests(cluster), ...loadBalancer.manifests(cluster)]))
  for (const { containers, volumes = [] } of pods) {
    const mounted = containers.flatMap(({ volumeMounts = [] }) => volumeMounts.map(({ name }) => name))
    expect([...new Set(mounted)].sort()).toEqual(volumes.map(({ name }) => name).sort())
  }
})

describe('masters get traffic of Services only if they run pods', () => {
  const excluded = 'node.kubernetes.io/exclude-from-external-load-balancers'
  const node = (name: string, labels: Record<string, string>, ...taints: string[]): Node => ({
    metadata: { name, labels },
    spec: { taints: taints.map((key) => ({ key, effect: 'NoSchedule' })) },
  })
  const master = 'node-role.kubernetes.io/control-plane'
  const cases: [string, Node, string | null | undefined][] = [
    ['a worker', node('a', {}), undefined],
    ['a worker that its user excluded', node('a', { [excluded]: '' }), undefined],
    ['a master that keeps pods away', node('a', { [master]: '' }, master), ''],
    ['it is excluded already', node('a', { [master]: '', [excluded]: '' }, master), undefined],
    ['a master that runs pods', node('a', { [master]: '' }), undefined],
    ['it kept them away before', node('a', { [master]: '', [excluded]: '' }, 'other'), null],
  ]
  test.each(cases)('%s', (_, one, label) => {
    expect(exclusionLabelChanges([one])).toEqual(label === undefined ? [] : [{ node: 'a', label }])
  })
})
