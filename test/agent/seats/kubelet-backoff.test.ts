import { expect, test } from 'vitest'
import { isPossible, runOnEmptyHost, source } from '../../control-plane/kubeadm/empty-host.ts'

/** Returns the pause that the agent asks for, and whether it then restarts kubelet. */
const afterApiserverStart = (kubeletAgeSeconds: number, hasCertificate: boolean) =>
  runOnEmptyHost(`import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import timers from 'node:timers/promises'
let pauseMs = 0
timers.setTimeout = async (ms) => (pauseMs += ms)
syncBuiltinESMExports()
process.hrtime.bigint = () => 100_000_000_000n
const startedUs = (100 - ${kubeletAgeSeconds}) * 1e6
writeFileSync('/usr/local/sbin/systemctl', '#!/bin/sh\\n[ "$1" != restart ] || : >/run/restarted\\necho ' + startedUs)
mkdirSync('/var/lib/kubelet/pki', { recursive: true })
if (${hasCertificate}) writeFileSync('/var/lib/kubelet/pki/kubelet-server-current.pem', 'x')
await (await import(${source('agent/seats/certificates/renew-kubelet.ts')})).restartKubeletIfUncertified()
console.log(JSON.stringify([pauseMs, existsSync('/run/restarted')]))`)

test.runIf(isPossible).each([
  ['started before a recovery paused the agent', 25, false, [0, true]],
  ['has just started', 5, false, [13_000, true]],
  ['has reached an apiserver', 25, true, [0, false]],
])('a kubelet that %s', async (_, ageSeconds, hasCertificate, expected) => {
  expect(await afterApiserverStart(ageSeconds, hasCertificate)).toEqual(expected)
})
