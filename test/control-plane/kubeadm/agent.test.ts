import { expect, test } from 'vitest'
import { limitsIn, listensOnLoopback } from '../../../src/control-plane/kubeadm/agent/master/liveness.ts'
import { isComponent } from '../../../src/control-plane/kubeadm/agent/master/static-pods.ts'
import { settingsFor } from '../../../src/control-plane/kubeadm/host/agent-settings.ts'
import { isSameSettings } from '../../../src/control-plane/kubeadm/host/settings.ts'
import { declarationOf } from '../../../src/control-plane/kubeadm/observe/adoption.ts'
import { planUndo } from '../../../src/core/plan/undo-conversion.ts'
import { master, pristine, seenWith } from './seen.ts'

test("an application's pod is no component, whatever its program is called", () => {
  const words = ['etcd', '--listen-client-urls=https://10.0.0.1:2379']
  const isEtcd = (cgroup: string) => isComponent('etcd', { words, cgroup })
  const calico = { words: ['/usr/bin/kube-controllers'], cgroup: `/kubepods/pod${'a'.repeat(32)}/x` }

  expect(isEtcd(`0::/kubepods.slice/kubepods-burstable-pod${'a'.repeat(32)}.slice/x`)).toBe(true)
  expect(isEtcd('0::/kubepods/pod1b4e28ba-2fa1-11d2-883f-0016d3cca427/x')).toBe(false)
  expect(isEtcd('0::/kubepods.slice/kubepods-pod1b4e28ba_2fa1_11d2_883f_0016d3cca427.slice/x')).toBe(false)
  expect(isComponent('kube-controller-manager', calico)).toBe(false)
})

const wishesOf = (backupKey: string, user = 'root') => ({
  cluster: declarationOf('shop', seenWith(), [{ name: 'a', address: '10.0.0.1', user, role: 'master' }]),
  agentSha256: 'agent',
  backupKey,
  destination: 'a secret',
})
const on = (role: 'master' | 'node') => ({ name: 'a', internalIp: '10.0.0.1', role })

test('workers learn neither logins nor where backups go', () => {
  const ofMaster = settingsFor(wishesOf('mine'), on('master'), new Map())
  const ofWorker = settingsFor(wishesOf('mine'), on('node'), new Map())

  expect(ofWorker).toMatchObject({ node: 'a', role: 'node', declaration: expect.stringContaining('shop') })
  for (const word of ['root', 'secret', 'mine']) {
    expect(JSON.stringify(ofMaster)).toContain(word)
    expect(JSON.stringify(ofWorker)).not.toContain(word)
  }
})

test('a second operator adds a key for backups, and the first one has nothing to change afterwards', () => {
  const after = (desired, settings) => settingsFor(desired, on('master'), new Map([['a', { settings }]]))

  const both = after(wishesOf('theirs', 'admin'), after(wishesOf('mine'), undefined))

  expect(both.backupKeys).toEqual(['mine', 'theirs'])
  expect(isSameSettings(after(wishesOf('mine'), both), both)).toBe(true)
})

test('undoing removes a dead member first, so that the quorum stays', () => {
  const { nodes } = seenWith({
    nodes: { b: master, c: { ...master, unreachable: 'off' }, d: { wasPromoted: true } },
  })

  expect(planUndo(nodes, ['a']).map((step) => `${step.action} ${step.nodes} ${step.votersAfter}`)).toEqual([
    'restore-endpoint a,b,d 3',
    'undo-master c 2',
    'undo-master b 1',
    'undo-master d 1',
    'restore-hosts a,b,d 1',
  ])
})

test.each([
  ['*:6443', 7, true],
  ['0.0.0.0:6443', 7, true],
  ['10.0.0.1:6443', 7, false],
  ['*:6443', 77, false],
])('a probe on loopback reaches the socket %s of process %s: %s', (address, pid, expected) => {
  const sockets = `LISTEN 0      4096   ${address} *:* users:(("kube-apiserver",pid=${pid},fd=3))\n`

  expect(listensOnLoopback(sockets, 7)).toBe(expected)
})

test('an apiserver gets as long to start as its manifest says', () => {
  const patient = pristine['kube-apiserver'].replace('failureThreshold: 24', 'failureThreshold: 90')

  expect(limitsIn({ 'kube-apiserver': patient })).toEqual({ startedMs: 80_000, startingMs: 900_000 })
})
