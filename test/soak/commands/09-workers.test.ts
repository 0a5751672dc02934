import { beforeAll, expect, test } from 'vitest'
import type { WorkerJoin } from '../../../src/agent/seats/duties/join-tokens.ts'
import type { Machine } from '../../../src/core/inventory.ts'
import { keys } from '../../../src/state/store/keys.ts'
import { openStore } from '../../../src/state/store/open.ts'
import type { StateStore } from '../../../src/state/store/store.ts'
import { certificateRequest } from '../../agent/seats/certificate-request.ts'
import {
  get,
  isReady,
  type KubeList,
  nodes,
  remove,
  type Target,
  targetOf,
} from '../../e2e/support/client.ts'
import { nothingStale } from '../../e2e/support/expectations.ts'
import { mustRun, startHoldfast } from '../../e2e/support/holdfast.ts'
import { inside, machinesOf } from '../../e2e/support/machines.ts'
import { clusterName, home } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { defined, eventually } from '../../e2e/support/wait.ts'

let target: Target
let store: StateStore
let first: Machine
let second: Machine

beforeAll(async () => {
  await sharedCluster()
  target = targetOf(clusterName)
  store = await openStore(home().storeUrl)
  first = defined((await machinesOf('node'))[0], 'worker')
})

const secrets = '/api/v1/namespaces/kube-system/secrets'
const requests = '/apis/certificates.k8s.io/v1/certificatesigningrequests'

const joinOf = async (machine: Machine): Promise<WorkerJoin> => {
  const stored = await store.get(keys.join(clusterName, machine.id))
  return JSON.parse(defined(stored, `join token of ${machine.id}`).value) as WorkerJoin
}

async function nobodyMayJoin(): Promise<void> {
  await eventually('join tokens go', 20_000, async () => {
    const type = encodeURIComponent('type=bootstrap.kubernetes.io/token')
    const tokens = await get<KubeList<object>>(target, `${secrets}?fieldSelector=${type}`)
    expect(tokens.items).toEqual([])
    expect(await store.list(keys.joins(clusterName))).toEqual([])
  })
}

test('after an edit and an update, a second worker joins, and no join token is left', async () => {
  const env = { EDITOR: 'sed -i /size:/s/1/2/' }
  expect((await startHoldfast(['edit', 'ig', 'nodes', '--name', clusterName], 30_000, env).done).code).toBe(0)
  expect(await mustRun(['update', 'cluster', clusterName])).toMatch(/nodes/)
  expect(await machinesOf('node')).toHaveLength(1)

  await mustRun(['update', 'cluster', clusterName, '--yes'])
  await mustBeWell()

  const workers = await machinesOf('node')
  expect(workers).toHaveLength(2)
  expect(workers.map(({ id }) => id)).toContain(first.id)
  second = defined(
    workers.find(({ id }) => id !== first.id),
    'second worker',
  )
  const ready = (await nodes(target)).filter(isReady).map(({ metadata }) => metadata.name)
  expect(ready).toEqual(expect.arrayContaining(workers.map(({ id }) => id)))
  await nobodyMayJoin()
})

test('a join token that has expired is made again', async () => {
  // It is to join once more. A kubelet that runs would register again at once.
  await inside(second, 'systemctl stop kubelet')
  await remove(target, `/api/v1/nodes/${second.id}`)
  const before = await eventually('a token', 20_000, () => joinOf(second))
  await remove(target, `${secrets}/bootstrap-token-${before.token.split('.')[0]}`)
  const expired = { ...before, expires: new Date(Date.now() - 60_000).toISOString() }
  await store.put(keys.join(clusterName, second.id), JSON.stringify(expired))

  await eventually('another token', 20_000, async () => {
    const now = await joinOf(second)
    expect(now.token).not.toBe(before.token)
    expect(Date.parse(now.expires)).toBeGreaterThan(Date.now() + 60_000)
  })
})

/** Asks for certificates as a worker can: on its machine, with its own join token or its kubelet's certificate. */
async function askFrom(machine: Machine, credential: 'token' | 'kubelet', node: string): Promise<string> {
  const csr = await certificateRequest(`O=system:nodes, CN=system:node:${node}`)
  const body = {
    apiVersion: 'certificates.k8s.io/v1',
    kind: 'CertificateSigningRequest',
    metadata: { generateName: 'test-' },
    spec: {
      signerName: 'kubernetes.io/kube-apiserver-client-kubelet',
      request: Buffer.from(csr).toString('base64'),
      usages: ['digital signature', 'client auth'],
    },
  }
  const program = `
    const { request } = require('http'), https = require('https'), { readFileSync } = require('fs')
    const read = (response, then) => {
      let text = ''
      response.on('data', (part) => { text += part })
      response.on('end', () => then(JSON.parse(text)))
    }
    const path = '/store?key=' + encodeURIComponent('${keys.join(clusterName, machine.id)}')
    request({ socketPath: '/opt/holdfast/cloud/cloud.sock', path }, (response) => read(response, ({ stored }) => {
      const pem = '${credential}' === 'kubelet' && readFileSync('/var/lib/kubelet/pki/kubelet-client-current.pem')
      const headers = { 'content-type': 'application/json' }
      if (!pem) headers.authorization = 'Bearer ' + JSON.parse(stored.value).token
      const ca = readFileSync('/etc/kubernetes/pki/ca.crt')
      const options = { method: 'POST', ca, headers, ...(pem ? { cert: pem, key: pem } : {}) }
      https.request('${target.server}${requests}', options, (answer) =>
        read(answer, ({ metadata, message }) => console.log(metadata.name ?? message))).end(process.argv[1])
    })).end()`
  const encoded = Buffer.from(program).toString('base64')
  const name = await inside(
    machine,
    `/opt/holdfast/node -e "$(echo ${encoded} | base64 -d)" '${JSON.stringify(body)}'`,
  )
  return name.trim()
}

interface Request {
  status: { certificate?: string; conditions?: { type: string }[] }
}

const statusOf = async (name: string) => (await get<Request>(target, `${requests}/${name}`)).status

test('a worker gets a certificate for its own name, and none for a master’s or another worker’s', async () => {
  const master = defined((await machinesOf('master'))[0], 'master')
  const refused = [await askFrom(second, 'token', master.id), await askFrom(second, 'token', first.id)]
  // Kubernetes itself does not let a kubelet ask in another node's name.
  expect(await askFrom(second, 'kubelet', master.id)).toMatch(/is forbidden/)
  // Once these are approved, the others have been checked too.
  const approved = [await askFrom(second, 'token', second.id), await askFrom(second, 'kubelet', second.id)]

  for (const name of [...refused, ...approved]) expect(name).toMatch(/^test-\w+$/)
  for (const name of approved) {
    await eventually('a certificate for its own name', 20_000, async () =>
      expect(await statusOf(name)).toHaveProperty('certificate'),
    )
  }
  for (const name of refused) expect(await statusOf(name)).toEqual({})

  for (const name of [...refused, ...approved]) await remove(target, `${requests}/${name}`)
  await inside(second, 'systemctl restart kubelet')
  await mustBeWell()
  await nobodyMayJoin()
})

test('a worker that is wanted no more goes', async () => {
  await mustRun(['up', clusterName, '--workers', '1'])

  expect((await machinesOf('node')).map(({ id }) => id)).toEqual([first.id])
  await nothingStale(target)
  await mustBeWell()
})
