import { expect, test } from 'vitest'
import { isPossible, runOnEmptyHost, source } from './empty-host.ts'

const rejection = '"Failed to admit pod" pod="kube-system/kube-scheduler-a" err="no room for pods"'

const withEtcd = "fs.writeFileSync('/etc/kubernetes/manifests/etcd.yaml', 'kind: Pod')"
const withData = "fs.mkdirSync('/var/lib/etcd/member', { recursive: true })"

test.runIf(isPossible).each([
  ['is restarted for a rejection that has left the journal', rejection, '', true],
  ['is not restarted for a component that it never rejected', '', '', false],
  ['is not restarted once the rejected manifest is gone', rejection, 'fs.rmSync(manifest)', false],
  ['is not restarted while the etcd data is away', rejection, withEtcd, false],
  ['is restarted once that data is back', rejection, `${withEtcd}; ${withData}`, true],
])('kubelet %s', async (_, firstLog, meanwhile, isRestarted) => {
  const calls = await runOnEmptyHost(`import * as fs from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { openAgentGate } from ${source('agent/actions/gate.ts')}
import { keepKubelet } from ${source('control-plane/kubeadm/agent/node/kubelet-restarts.ts')}
import { writeDurably } from ${source('base/system/files.ts')}
const manifest = '/etc/kubernetes/manifests/kube-scheduler.yaml'
await writeDurably(manifest, 'kind: Pod')
await writeDurably('/usr/local/sbin/systemctl', '#!/bin/sh\\necho "$1" >>/run/calls', 0o755)
await writeDurably('/usr/local/sbin/journalctl', '#!/bin/sh\\ncat /run/journal', 0o755)
// The agent prints its events.
process.stdout.write = () => true

fs.writeFileSync('/run/journal', ${JSON.stringify(firstLog)})
const gate = openAgentGate({ isDryRun: async () => false })
await keepKubelet(gate, 3_600_000)
fs.writeFileSync('/run/journal', 'later lines')
${meanwhile}
await sleep(10)
await keepKubelet(gate, 1)
fs.writeSync(1, JSON.stringify(fs.readFileSync('/run/calls', 'utf8').split('\\n')))`)

  expect(calls.includes('restart')).toBe(isRestarted)
})
