import { expect, test } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { textOfFile } from '../../../../src/control-plane/kubeadm/manifests/master-files.ts'
import { newMaster } from '../../../../src/control-plane/kubeadm/restore/new-master.ts'
import { assignRoles, type FormerCluster } from '../../../../src/control-plane/kubeadm/restore/roles.ts'
import { flagIn } from '../../../../src/kube/kubeadm/static-pod.ts'
import { configurationWith, podWith, pristine } from '../seen.ts'
import { type Fate, found, lostCluster } from './lost.ts'

function rebuilt(lost: FormerCluster, fates: Record<string, Fate> = {}, present: string[] = []) {
  const roles = assignRoles(lost, found(lost, fates))
  const host = { runtime: { cgroupVersion: 2, disabled: [] }, present: new Set(present), defaultFlags: [] }
  return roles.masters.map((master) => {
    const made = newMaster({ ...lost, ...roles }, master, host)
    const [init, cluster, { apiVersion, kind, ...kubelet }] = parseAllDocuments(made.kubeadm).map((one) =>
      one.toJS(),
    )
    return { ...made, node: init.nodeRegistration, cluster, kubelet }
  })
}

const moved = { a: { state: 'fresh', address: '10.0.0.9' } } as const
const file = (path: string, text: string) => ({ path, mode: 0o644, uid: 0, gid: 0, base64: btoa(text) })

test('at its old address, a plain master gets its manifests byte for byte', () => {
  expect(rebuilt(lostCluster())[0].manifests).toEqual(pristine)
})

test('at a new address, tokens keep their issuer, and the certificate keeps its names', () => {
  const issuer = 'https://10.0.0.1:6443'
  const pods = { ...pristine, ...podWith('kube-apiserver', { 'api-audiences': issuer }) }
  const data = { configuration: configurationWith({ controlPlaneEndpoint: '10.0.0.1:6443' }) }

  const [{ manifests, cluster }] = rebuilt(lostCluster({ former: { pods }, data }), moved)

  expect(flagIn(manifests, 'kube-apiserver', 'advertise-address')).toBe('10.0.0.9')
  expect(flagIn(manifests, 'kube-apiserver', 'api-audiences')).toBe(issuer)
  expect(manifests.etcd).not.toContain('10.0.0.1')
  expect(cluster).toMatchObject({
    controlPlaneEndpoint: '10.0.0.9:6443',
    apiServer: { certSANs: ['a', '10.0.0.1'] },
  })
})

test("kubelet gets the master's settings, or else the cluster's, and none of Holdfast's", () => {
  const data = { kubelet: 'failSwapOn: false' }

  expect(rebuilt(lostCluster({ former: { kubelet: 'maxPods: 77' }, data }))[0].kubelet).toEqual({
    maxPods: 77,
  })
  expect(rebuilt(lostCluster({ data }))[0].kubelet).toEqual({ failSwapOn: false })
  expect(rebuilt(lostCluster())[0].kubelet).toEqual({})
})

test('a file or socket that kubelet needs is used only if the host has it', () => {
  const kubelet = 'resolvConf: /run/resolv.conf\ncontainerRuntimeEndpoint: unix:///run/crio.sock'
  const lost = lostCluster({ former: { kubelet } })

  const [[having], [lacking]] = [rebuilt(lost, {}, ['/run/resolv.conf', '/run/crio.sock']), rebuilt(lost)]

  expect([having.kubelet.resolvConf, having.node.criSocket]).toEqual([
    '/run/resolv.conf',
    'unix:///run/crio.sock',
  ])
  expect([lacking.kubelet, lacking.node.criSocket, lacking.missing]).toEqual([{}, undefined, ['resolvConf']])
})

test("other masters get their own names and addresses, and nothing that describes the first one's machine", () => {
  const former = {
    kubeletFlags: 'KUBELET_KUBEADM_ARGS="--node-ip=10.0.0.1 --provider-id=one --max-pods=7"',
    hostFiles: [
      file('/etc/cni/net.d/10.conf', '10.244.0.0/24'),
      file('/etc/default/kubelet', '--address=10.0.0.1'),
    ],
  }

  const [a, b] = rebuilt(lostCluster({ masters: 'abc', former }))

  expect(a.node.kubeletExtraArgs).toHaveLength(3)
  expect(a.hostFiles.map(textOfFile)).toEqual(['10.244.0.0/24', '--address=10.0.0.1'])
  expect(b.node.kubeletExtraArgs).toEqual([
    { name: 'node-ip', value: '10.0.0.2' },
    { name: 'max-pods', value: '7' },
  ])
  expect(b.hostFiles.map(textOfFile)).toEqual(['--address=10.0.0.2'])
  expect(flagIn(b.manifests, 'etcd', 'name')).toBe('b')
  expect(
    Object.values(b.manifests)
      .join()
      .replace(/initial-cluster=.*/, ''),
  ).not.toContain('10.0.0.1')
})

test("an endpoint's name follows the master if /etc/hosts had it, and is left to DNS otherwise", () => {
  const data = { configuration: configurationWith({ controlPlaneEndpoint: 'api.example:6443' }) }
  const endpointWith = (serverAddress?: string) =>
    rebuilt(lostCluster({ former: { server: 'https://api.example:6443', serverAddress }, data }), moved)[0]
      .endpoint

  expect(endpointWith('10.0.0.1')).toEqual({ name: 'api.example', address: '10.0.0.9' })
  expect(endpointWith()).toBeUndefined()
})

test("a new master gets the other CAs that the lost one's kubeconfigs trusted", () => {
  expect(rebuilt(lostCluster({ former: { otherCas: 'company' } }))[0].otherCas).toBe('company')
})
