import { expect, test } from 'vitest'
import { isPossible, runOnEmptyHost, source } from '../../control-plane/kubeadm/empty-host.ts'

/** Returns the pause that the agent asks for, and how often it and a restarted agent restart kubelet. */
const afterApiserverStart = (kubeletAgeSeconds: number, hasCertificate: boolean) =>
  runOnEmptyHost(`import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import timers from 'node:timers/promises'
let pauseMs = 0
timers.setTimeout = async (ms) => (pauseMs += ms)
syncBuiltinESMExports()
process.hrtime.bigint = () => 100_000_000_000n
const startedUs = (100 - ${kubeletAgeSeconds}) * 1e6
writeFileSync('/usr/local/sbin/systemctl', '#!/bin/sh\\n[ "$1" != restart ] || printf x >>/run/restarts\\necho ' + startedUs)
mkdirSync('/var/lib/kubelet/pki', { recursive: true })
if (${hasCertificate}) writeFileSync('/var/lib/kubelet/pki/kubelet-server-current.pem', 'x')
writeFileSync('/run/restarts', '')
const { restartKubeletIfUncertified } = await import(${source('agent/seats/certificates/renew-kubelet.ts')})
await restartKubeletIfUncertified()
const firstPauseMs = pauseMs
await restartKubeletIfUncertified()
console.log(JSON.stringify([firstPauseMs, readFileSync('/run/restarts').length]))`)

test.runIf(isPossible).each([
  ['started before a recovery paused the agent', 25, false, [0, 1]],
  ['has just started', 5, false, [13_000, 1]],
  ['has reached an apiserver', 25, true, [0, 0]],
])('a kubelet that %s', async (_, ageSeconds, hasCertificate, expected) => {
  expect(await afterApiserverStart(ageSeconds, hasCertificate)).toEqual(expected)
})
