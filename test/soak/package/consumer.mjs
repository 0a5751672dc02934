// A user's script. library.test.ts runs it next to the installed package, on the machine's own Node.
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { request } from 'node:https'
import { openCluster } from 'holdfast'

const events = []
const cluster = openCluster('small', { onEvent: (event) => events.push(event) })
const size = { masters: 3, workers: 0, egress: 'none' }

const stop = new AbortController()
const onEvent = ({ type, id }) => type === 'step-started' && id === 'checks' && stop.abort()
await assert.rejects(cluster.up({ ...size, signal: stop.signal, onEvent }), { code: 'interrupted' })
await cluster.up(size)

const kubeconfig = await cluster.kubeconfig({ validForMs: 3_600_000 })
const field = (name) => new RegExp(`${name}: (\\S+)`).exec(kubeconfig)[1]
const [ca, cert, key] = ['authority-data', 'certificate-data', 'key-data'].map((name) => atob(field(name)))
const api = (method, path, body) =>
  new Promise((resolve, reject) => {
    const options = { method, ca, cert, key, agent: false, headers: { 'content-type': 'application/json' } }
    request(`${field('server')}/api/v1/${path}`, options, (answer) => resolve(answer.resume().statusCode))
      .on('error', reject)
      .end(JSON.stringify(body))
  })

assert.equal(await api('POST', 'namespaces', { metadata: { name: 'before' } }), 201)
const backup = await cluster.backup()
assert.equal(await api('POST', 'namespaces', { metadata: { name: 'after' } }), 201)

const drill = await cluster.killMaster({ which: 'leader' })
assert.deepEqual(drill.verdict.lost, [])

await cluster.restore(backup[0].id)
assert.deepEqual([await api('GET', 'namespaces/before'), await api('GET', 'namespaces/after')], [200, 404])

await cluster.scale({ workers: 1 })
const machines = await cluster.machines()
const validation = await cluster.validate({ waitMs: 180_000 })
const backups = await cluster.backups()

await cluster.delete()
await assert.rejects(cluster.machines(), { code: 'cluster-not-found' })
writeFileSync('results.json', JSON.stringify({ events, backup, backups, drill, machines, validation }))
