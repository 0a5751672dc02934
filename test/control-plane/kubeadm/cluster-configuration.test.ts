import { expect, test } from 'vitest'
import { parse } from 'yaml'
import {
  isConfiguredForHa,
  parseClusterConfiguration,
  withMasters,
  writeClusterConfiguration,
} from '../../../src/kube/kubeadm/cluster-configuration.ts'

/** As `kubeadm init` stores it. */
const stored = `apiServer:
  extraArgs:
  - name: encryption-provider-config
    value: /etc/kubernetes/enc.yaml
apiVersion: kubeadm.k8s.io/v1beta4
caCertificateValidityPeriod: 87600h0m0s
etcd:
  local:
    dataDir: /data/etcd
kind: ClusterConfiguration
kubernetesVersion: v1.37.3
networking:
  podSubnet: 10.244.0.0/16
`
const endpoint = { name: 'api.shop.internal', port: 6443 }

test('several masters need an endpoint, their names in certificates, and members that never found a cluster', () => {
  const before = parseClusterConfiguration(stored)

  const after = parseClusterConfiguration(
    writeClusterConfiguration(withMasters(before, endpoint, ['api.shop.internal', '10.0.0.1'])),
  )

  expect([before, after].map((one) => isConfiguredForHa(one, endpoint))).toEqual([false, true])
  expect(after).toEqual({
    ...before,
    controlPlaneEndpoint: 'api.shop.internal:6443',
    apiServer: { ...before.apiServer, certSANs: ['api.shop.internal', '10.0.0.1'] },
    etcd: {
      local: { dataDir: '/data/etcd', extraArgs: [{ name: 'initial-cluster-state', value: 'existing' }] },
    },
  })
  expect(withMasters(after, endpoint, ['10.0.0.1'])).toEqual(after)
})

test('v1beta3 is written back with its flags as maps', () => {
  const text = `apiVersion: kubeadm.k8s.io/v1beta3
apiServer: {extraArgs: {event-ttl: 2h, profiling: "false"}, timeoutForControlPlane: 4m0s}
etcd: {local: {dataDir: /data/etcd}}`
  const endpoint = { name: 'api.shop.internal', port: 6443 }

  const written = writeClusterConfiguration(withMasters(parseClusterConfiguration(text), endpoint, []))

  expect(parse(written)).toMatchObject({
    ...parse(text),
    etcd: { local: { dataDir: '/data/etcd', extraArgs: { 'initial-cluster-state': 'existing' } } },
  })
  expect(isConfiguredForHa(parseClusterConfiguration(written), endpoint)).toBe(true)
})

test.each([
  ['v1beta2', /Upgrade the cluster/],
  ['v2', /newer Holdfast/],
])('the format %s is refused with the way out', (format, remedy) => {
  expect(() => parseClusterConfiguration(stored.replace('v1beta4', format))).toThrow(
    expect.objectContaining({ remedy: expect.stringMatching(remedy) }),
  )
})
