import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { etcdRecipe, etcdReleaseRecipe } from '../../../src/assets/catalog.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { HoldfastError } from '../../../src/base/errors.ts'
import { surveyHosts } from '../../../src/control-plane/kubeadm/etcd/survey.ts'
import { spareManifest } from '../../../src/control-plane/kubeadm/host/paths.ts'
import { isPossible, runOnEmptyHost, source } from './empty-host.ts'

const log = readFileSync(new URL('../../kube/etcd/testdata/wal.base64', import.meta.url), 'utf8').replaceAll(
  '\n',
  '',
)

describe.runIf(isPossible)('on a master without containerd, whose etcd has stopped', () => {
  const onMaster = (image: string, installed?: string, manifest = '/etc/kubernetes/manifests/etcd.yaml') =>
    runOnEmptyHost(`import { execFileSync } from 'node:child_process'
import { findCopies, findRecoveryTools } from ${source('control-plane/kubeadm/agent/backups/copies.ts')}
import { writeDurably } from ${source('base/system/files.ts')}
execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', '/opt'])
await writeDurably('/usr/local/sbin/ctr', '#!/bin/sh\\nexit 127', 0o755)
await writeDurably('${manifest}', JSON.stringify({ kind: 'Pod', spec: { containers: [{ name: 'etcd', image: '${image}', command: ['etcd'] }] } }))
for (const name of ${installed !== undefined} ? ['etcd', 'etcdctl', 'etcdutl'] : [])
  await writeDurably('/opt/holdfast/etcd/' + name, '#!/bin/sh\\necho etcd Version: ${installed}', 0o755)
const found = await findRecoveryTools()
console.log(JSON.stringify({ ...found, survey: await findCopies().then((one) => one?.etcdVersion, (error) => error.message) }))`)

  test.each([
    ['mirror.example:5000/etcd:3.5.21-0', undefined, '3.5.21', '/opt/holdfast/etcd'],
    ['mirror.example/etcd:v3.6.4@sha256:12ab', '3.5.21', '3.6.4', '3.5.21'],
    ['mirror.example/etcd:3.6.4-0', '3.6.18', undefined, '3.6.18'],
    ['mirror.example/etcd@sha256:12ab', '3.6.18', undefined, '3.6.18'],
  ])('%s with the binaries of %s lacks %s', async (image, installed, lacking, survey) => {
    expect(await onMaster(image, installed)).toEqual({ lacking, survey: expect.stringContaining(survey) })
  })

  test.each([
    ['3.5.21', false],
    ['3.6.18', true],
  ])('if etcd %s fails on the data of 3.6, that counts as damage: %s', async (installed, isMarked) => {
    const found = await runOnEmptyHost(`import fs from 'node:fs'
import { execFileSync } from 'node:child_process'
import { snapshotData } from ${source('control-plane/kubeadm/agent/backups/recovery.ts')}
import { damageIn } from ${source('control-plane/kubeadm/agent/backups/salvage.ts')}
import { writeDurably } from ${source('base/system/files.ts')}
execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', '/opt'])
await writeDurably('/usr/local/sbin/ctr', '#!/bin/sh\\nexit 127', 0o755)
await writeDurably('/etc/kubernetes/manifests/etcd.yaml', JSON.stringify({ spec: { containers: [{ image: 'etcd:3.6.4-0' }] } }))
for (const name of ['etcd', 'etcdctl', 'etcdutl'])
  await writeDurably('/opt/holdfast/etcd/' + name, '#!/bin/sh\\n[ $1 = --version ] && echo etcd Version: ${installed}', 0o755)
for (const name of ['etcd/ca.crt', 'apiserver-etcd-client.crt', 'apiserver-etcd-client.key']) await writeDurably('/etc/kubernetes/pki/' + name, '')
await writeDurably('/var/lib/etcd/member/snap/db', '')
await writeDurably('/var/lib/etcd/member/wal/0000000000000000-0000000000000000.wal', Buffer.from('${log}', 'base64'))
const message = await snapshotData({ folder: '/var/lib/etcd' }).catch((error) => error.message)
console.log(JSON.stringify({ message, damage: await damageIn('/var/lib/etcd') }))`)

    expect(found.damage === 'etcd does not start from a copy of it').toBe(isMarked)
    expect(found.message).toContain(isMarked ? 'failed to start' : 'etcd 3.6.4')
  })

  test('a spare without data needs none', async () => {
    expect(await onMaster('etcd:3.6.4-0', undefined, spareManifest('etcd'))).toEqual({})
  })
})

async function survey(matchingEtcdTools: (host: unknown, version: string) => Promise<string>) {
  const calls: string[] = []
  const manifest = '/etc/kubernetes/manifests/etcd.yaml'
  const host = {
    name: 'a',
    run: async (words: string[]) => ({
      stdout: words.includes(manifest) ? `${manifest} ${btoa('kind: Pod')}` : '',
    }),
    upload: async (from: string, to: string) => void calls.push(`${from} ${to}`),
  }
  const answers = { 'etcd-tools': { lacking: '3.5.21' }, copies: { uuid: 'u', copies: [] } }
  const context = {
    cluster: { metadata: { name: 'farm' }, spec: { hosts: [{ name: 'a', role: 'master' }] } },
    masters: [host],
    wanted: ['a'],
    etcd: () => Promise.reject(new Error('down')),
    agents: { run: async (_, task) => calls.push(task) && answers[task] },
    warn: (message: string) => calls.push(message),
    matchingEtcdTools,
  }
  await surveyHosts(context, { backups: async () => [] }, () => {})
  return calls
}

test('a survey uploads the binaries that a master lacks, before it reads the data', async () => {
  expect(await survey(async (_, version) => `/cache/${version}`)).toEqual([
    'etcd-tools',
    ...['etcdctl', 'etcdutl', 'etcd'].map((name) => `/cache/3.5.21/${name} /opt/holdfast/etcd/${name}`),
    'copies',
  ])
})

test('a failed download is a warning, but an interrupt ends the survey', async () => {
  expect(await survey(() => Promise.reject(new Error('offline')))).toEqual([
    'etcd-tools',
    expect.stringContaining('offline'),
    'copies',
  ])
  await expect(
    survey(() => Promise.reject(new HoldfastError('interrupted', 'Stopped'))),
  ).rejects.toMatchObject({
    code: 'interrupted',
  })
})

test('a version that is not pinned can only be downloaded', () => {
  const recipe = etcdReleaseRecipe('3.5.21', 'arm64')

  expect(JSON.stringify(recipe.release)).toContain('etcd-v3.5.21-linux-arm64.tar.gz')
  expect(recipe.build).toBeUndefined()
  expect(etcdRecipe(componentVersions('1.36.3')).build).toBeDefined()
})
