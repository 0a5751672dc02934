import { expect, test } from 'vitest'
import { isComponent } from '../../../src/control-plane/kubeadm/agent/master/static-pods.ts'

const pod = 'pod0123456789abcdef0123456789abcdef'
const usersScope = `0::/user.slice/user-1000.slice/user@1000.service/app.slice/${pod}.scope`
const words = ['etcd', '--listen-client-urls=https://127.0.0.1:2379']
const statusOf = (uids: number[], name = 'etcd') =>
  `Name:\t${name}\nUid:\t${uids.join('\t')}\nGid:\t0\t0\t0\t0\n`
const [root, user] = [statusOf([0, 0, 0, 0]), statusOf([1000, 1000, 1000, 1000])]

test.each([
  ['root runs it', root, `0::/kubepods.slice/kubepods-burstable-${pod}.slice`],
  ['root runs it below another cgroupRoot', root, `0::/kubelet.slice/kubelet-kubepods-${pod}.slice`],
  ['its manifest names another user', user, `0::/kubepods.slice/kubepods-burstable-${pod}.slice`],
  ['it has another user and cgroups of version 1', user, `5:pids:/\n4:memory:/kubepods/burstable/${pod}/1`],
])('a static pod is found if %s', (_, status, cgroup) => {
  expect(isComponent('etcd', { words, status, cgroup: `${cgroup}\n` })).toBe(true)
})

test.each([
  ['its cgroup is named like a pod', user, usersScope],
  ['it has a cgroup kubepods of its own', user, `${usersScope}/kubepods/${pod}`],
  ['its cgroup’s name has a carriage return', user, `${usersScope}\r0::/kubepods/${pod}`],
  ['its name has a carriage return', statusOf([1000, 1000, 1000, 1000], '\rUid:\t0\t0\t0\t0'), usersScope],
  ['it runs a setuid program', statusOf([1000, 0, 0, 0]), usersScope],
  ['its user is unknown', '', usersScope],
])('a user’s process is no component, although %s', (_, status, cgroup) => {
  expect(isComponent('etcd', { words, status, cgroup: `${cgroup}\n` })).toBe(false)
})
