import { expect, test } from 'vitest'
import { reservationsOf } from '../../../src/control-plane/kubeadm/agent/node/own-ports.ts'

const host = {
  address: '10.0.0.1',
  shared: '10.1.0.100',
  kubeletConf: '    server: https://api.shop.internal:8443\n',
}
const manifest = (name: string, flag: string) =>
  JSON.stringify({ spec: { containers: [{ name, command: [name, flag] }] } })

test("a master keeps its apiserver's own port and those of the probes, also on a second network card", () => {
  const manifests = {
    'kube-apiserver': manifest('kube-apiserver', '--secure-port=8443'),
    etcd: manifest('etcd', '--advertise-client-urls=https://10.1.0.1:2379'),
  }

  const [{ addresses, ports }] = reservationsOf({ ...host, manifests })

  expect(addresses).toEqual(['10.0.0.1', '10.1.0.1', '10.1.0.100', '127.0.0.1', '127.0.0.2'])
  expect(ports).toEqual(expect.arrayContaining([8443, 2379, 2380, 2381, 10257, 10259]))
  expect(ports).not.toContain(6443)
})

test("a worker keeps kubelet's port, and its balancer's only on loopback", () => {
  expect(reservationsOf({ ...host, manifests: {} })).toEqual([
    { addresses: ['10.0.0.1'], ports: [10250] },
    { addresses: ['127.0.0.1', '127.0.0.2'], ports: [8443] },
  ])
})
