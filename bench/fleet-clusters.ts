import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { assetContext, obtainProbe } from '../src/assets/resolve.ts'
import { kubernetes } from '../src/base/constants.ts'
import { silent } from '../src/base/events.ts'
import { resolveHome } from '../src/base/system/home.ts'
import { until } from '../src/base/until.ts'
import { openLocalCloud } from '../src/clouds/local/cloud.ts'
import { nowMs } from '../src/features/drills/clock.ts'
import type { AppStatus } from '../src/features/fleet/status.ts'
import { kubeApi } from '../src/kube/api/api.ts'
import { isReady, type Pod } from '../src/kube/api/objects.ts'
import { readKubeconfig } from '../src/state/pki/kubeconfig.ts'
import { appObjects, asYaml } from '../test/features/fleet/app.ts'
import type { Bench } from './measurement.ts'

/** A hub and two members of one machine each. The application `one` runs on one member, and `both` on both. */

export const fleetName = 'bench'
export const [hub, east, west] = ['bench-hub', 'bench-east', 'bench-west']

const homeOf = ({ folder }: Bench) =>
  resolveHome({ ...process.env, HOLDFAST_HOME: join(folder, 'home'), XDG_DATA_HOME: undefined })

async function fileWith({ folder }: Bench, objects: object[]): Promise<string> {
  const file = join(folder, 'objects.yaml')
  await writeFile(file, asYaml(objects))
  return file
}

export async function createFleet(bench: Bench): Promise<void> {
  const oneMachine = ['--masters', '1', '--workers', '0', '--egress', 'none']
  await bench.holdfast(['fleet', 'up', fleetName, ...oneMachine], { timeoutMs: 3_600_000 })
  const from = { kubernetesVersion: kubernetes.defaultVersion, cache: homeOf(bench).cache, report: silent }
  const probe = await obtainProbe(await assetContext(from))
  if (!probe) throw new Error('the image of the applications needs Go')
  for (const member of [east, west])
    await bench.holdfast(['load', 'image', join(probe.dir, 'probe.tar'), '--name', member])
  for (const [app, clusters] of Object.entries({ one: '1', both: 'all' })) {
    const file = await fileWith(bench, appObjects(app, { hasClaim: false }))
    const flags = ['--app', app, '-f', file, '--clusters', clusters, '--expose', `${app}:80`]
    await bench.holdfast(['fleet', 'apply', fleetName, ...flags])
  }
  await untilWorking(bench)
}

export async function deleteFleet(bench: Bench): Promise<void> {
  await bench.holdfast(['fleet', 'delete', fleetName, '--yes'], { mayFail: true })
  for (const cluster of [hub, east, west]) await bench.deleteCluster(cluster)
}

export const untilWorking = (bench: Bench): Promise<unknown> =>
  bench.holdfast(['fleet', 'validate', fleetName, '--wait', '5m'])

export const appsOf = async (bench: Bench): Promise<AppStatus[]> =>
  JSON.parse((await bench.holdfast(['fleet', 'apps', '--fleet', fleetName, '-o', 'json'])).stdout)

async function declareMasters(bench: Bench, cluster: string, size: number): Promise<void> {
  const { stdout } = await bench.holdfast(['get', 'instancegroups', '--name', cluster, '-o', 'json'])
  const groups: { spec: { role: string } }[] = JSON.parse(stdout)
  const masters = groups.filter(({ spec }) => spec.role === 'master')
  const changed = masters.map((group) => ({ ...group, spec: { ...group.spec, size } }))
  await bench.holdfast(['replace', '-f', await fileWith(bench, changed)])
}

/** Its machine loses its power, and its group keeps no other. @returns when, by `nowMs` */
export async function killForGood(bench: Bench, cluster: string): Promise<number> {
  const home = homeOf(bench)
  const assets = () => Promise.reject(new Error('only commands create machines'))
  const cloud = openLocalCloud({ home, storeUrl: home.storeUrl, assets, agent: assets })
  const { machines } = await cloud.observe(cluster)
  await declareMasters(bench, cluster, 0)
  const atMs = nowMs()
  await Promise.all([
    ...machines.map(({ id }) => cloud.power(id, 'kill')),
    bench.holdfast(['update', 'cluster', cluster, '--yes', '--delete-data']),
  ])
  return atMs
}

export async function bringBack(bench: Bench, cluster: string): Promise<void> {
  await declareMasters(bench, cluster, 1)
  await bench.holdfast(['update', 'cluster', cluster, '--yes'])
}

/** Seconds from creating a pod like those of the applications until it is ready. */
export async function timePodStart(
  bench: Bench,
  member: string,
  spec: object = appObjects('timed').at(-1).spec.template.spec,
): Promise<number> {
  const api = kubeApi(await readKubeconfig(join(bench.folder, 'kubeconfig'), `holdfast-${member}`))
  const pods = '/api/v1/namespaces/default/pods'
  try {
    const beganMs = nowMs()
    const { metadata } = await api.create<Pod>(pods, { metadata: { generateName: 'timed-' }, spec })
    const path = `${pods}/${metadata.name}`
    const isUp = async () => isReady(await api.get<Pod>(path))
    if (!(await until(isUp, { timeoutMs: 120_000, everyMs: 100 }))) throw new Error(`${path} is not ready`)
    const seconds = (nowMs() - beganMs) / 1000
    await api.delete(path)
    return seconds
  } finally {
    api.close()
  }
}
