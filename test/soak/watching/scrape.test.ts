import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { execa } from 'execa'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { call, targetOf } from '../../e2e/support/client.ts'
import { drill } from '../../e2e/support/drills.ts'
import { holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { inside, machinesOf } from '../../e2e/support/machines.ts'
import { base, clusterName } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { condaPrometheus, prometheusProgram } from './prometheus.ts'

const folder = join(base, 'monitoring')
const read = (name: string) => readFileSync(join(folder, name), 'utf8')
/** Debian's gets a list of the masters. The other one finds them. */
const [listing, address] = ['127.0.0.1:19091', '127.0.0.1:19090']
const servers: ReturnType<typeof execa>[] = []
const agentsKb = async () =>
  Promise.all(
    (await machinesOf('master')).map((master) =>
      inside(
        master,
        'grep RssAnon /proc/$(systemctl show -p MainPID --value holdfast-agent)/status | tr -dc 0-9',
      ),
    ),
  )

async function start(program: string, at: string, own: string, ...words: string[]) {
  await mustRun(['export', 'monitoring', clusterName, '--folder', own, ...words])
  // Only faster than exported.
  writeFileSync(
    join(own, 'fast.yml'),
    readFileSync(join(own, 'prometheus.yml'), 'utf8').replaceAll('15s', '5s'),
  )
  const flags = [
    `--config.file=${own}/fast.yml`,
    `--storage.tsdb.path=${own}/data`,
    `--web.listen-address=${at}`,
    '--log.level=error',
  ]
  servers.push(execa(program, flags, { reject: false, timeout: 30 * 60_000, stderr: 'inherit' }))
}

beforeAll(async () => {
  await sharedCluster()
  await mustRun(['backup', 'create', clusterName])
  console.log(`before the first scrape, agents use ${await agentsKb()} kB`)
  await start(await condaPrometheus(), address, folder)
})

afterAll(async () => {
  for (const server of servers) server.kill()
  await Promise.all(servers)
})

async function query(expr: string) {
  const answer = await (
    await fetch(`http://${address}/api/v1/query?${new URLSearchParams({ query: expr })}`)
  ).json()
  expect(answer.status, `${expr}: ${answer.error}`).toBe('success')
  return answer.data.result
}

const firing = async () => (await query('ALERTS{alertstate="firing"}')).map(({ metric }) => metric.alertname)

async function allAreScraped(at = address) {
  const { data } = await (await fetch(`http://${at}/api/v1/targets?state=active`)).json()
  const masters = (await machinesOf('master')).map(({ id }) => id)
  const jobs = ['holdfast', 'etcd-main', 'etcd-events', 'kube-controller-manager', 'kube-scheduler']
  expect(
    data.activeTargets
      .map(({ labels, health, lastError }) => `${labels.job} ${labels.instance} ${health}${lastError}`)
      .sort(),
  ).toEqual(jobs.flatMap((job) => masters.map((id) => `${job} ${id} up`)).sort())
}

test('Prometheus finds every master and scrapes all five jobs; no alert is pending', async () => {
  await eventually('all are scraped', 90_000, () => allAreScraped())

  await eventually('all is well', 60_000, async () => expect(await query('ALERTS')).toEqual([]))
  expect((await query('holdfast_etcd_margin')).map(({ value }) => value[1])).toEqual(Array(6).fill('1'))
  expect((await query('count by (job) (etcd_server_is_leader == 1)')).map(({ value }) => value[1])).toEqual([
    '1',
    '1',
  ])
})

test('every query of the dashboard returns data', async () => {
  for (const { title, targets } of JSON.parse(read('dashboard.json')).panels)
    await eventually(title, 30_000, async () =>
      expect(await query(targets[0].expr.replaceAll('$cluster', clusterName))).not.toEqual([]),
    )
})

test('only the exported certificate gets metrics, and it gets no Secrets', async () => {
  const [master] = await machinesOf('master')
  const admin = targetOf(clusterName)
  const own = { ...admin, cert: read('client.crt'), key: read('client.key') }
  const agent = { server: `https://${master.address}:10270`, servername: 'kubernetes' }
  const path = '/metrics/holdfast'

  await execa(await prometheusProgram('promtool'), ['check', 'metrics'], {
    input: (await call({ ...own, ...agent }, 'GET', path)).body,
  })
  expect((await call({ ...admin, ...agent }, 'GET', path)).status).toBe(403)
  await expect(call({ ...agent, ca: admin.ca }, 'GET', path)).rejects.toThrow()
  expect((await call(own, 'GET', '/api/v1/secrets')).status).toBe(403)
  expect(statSync(join(folder, 'client.key')).mode & 0o777).toBe(0o600)
  expect(await holdfast(['export', 'monitoring', clusterName, '--folder', folder])).toMatchObject({
    code: 2,
    err: expect.stringContaining('--force'),
  })
})

test('a drill makes an alert fire and end', async () => {
  console.log(
    `after ${(await query('count_over_time(up{job="holdfast"}[1h])'))[0].value[1]} scrapes, agents use ${await agentsKb()} kB`,
  )

  await Promise.all([
    drill('hang-machine', '--on', 'follower', '--for', '30s'),
    eventually('it fires', 120_000, async () => expect(await firing()).toEqual(['HoldfastMasterDown'])),
  ])

  await eventually('it ends', 60_000, async () => expect(await firing()).toEqual([]))
})

test('a replaced master is reported however fast it returns, and is scraped', async () => {
  await drill('kill-master')

  await eventually('all are scraped', 120_000, () => allAreScraped())
  await eventually('it fires', 60_000, async () => expect(await firing()).toEqual(['HoldfastMasterReplaced']))
  await mustBeWell()
})

test('Debian’s Prometheus scrapes a list of the masters', async () => {
  await start(await prometheusProgram('prometheus'), listing, `${folder}-static`, '--static')

  await eventually('all are scraped', 60_000, () => allAreScraped(listing))
})
