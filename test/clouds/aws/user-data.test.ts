import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { userDataScript } from '../../../src/clouds/aws/user-data.ts'

const script = userDataScript({
  region: 'eu-central-1',
  bucket: 'state',
  prefix: 'team/a',
  endpoint: { address: 'api.example.com', port: 6443 },
  userData: {
    cluster: 'try',
    group: 'master-a',
    role: 'master',
    seat: 'a',
    kubernetesVersion: '1.36.3',
    settings: { nodeLabels: {}, taints: [] },
    agentSha256: 'a'.repeat(64),
  },
  archive: 'kubernetes-1.36.3-amd64-0123456789ab',
  nodeSha256: 'b'.repeat(64),
  agentSha256: 'a'.repeat(64),
})

test('a shell can read it, and EC2 takes it', () => {
  execFileSync('sh', ['-n'], { input: script })

  expect(script.startsWith('#!/bin/sh\n')).toBe(true)
  expect(Buffer.byteLength(script)).toBeLessThan(16 * 1024)
})

test('the agent’s settings are whole JSON in it', () => {
  const [, settings = ''] = /user-data\.json <<'END'\n(.*?)\nEND\n/s.exec(script) ?? []

  expect(JSON.parse(settings)).toMatchObject({ cluster: 'try', seat: 'a', bucket: 'state', prefix: 'team/a' })
})
