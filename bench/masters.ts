import { join } from 'node:path'
import { z } from 'zod'
import { resolveHome } from '../src/base/system/home.ts'
import { openLocalCloud } from '../src/clouds/local/cloud.ts'
import { loseVolumes } from '../src/features/drills/episode.ts'
import type { MemberStatus } from '../src/kube/etcd/view.ts'
import type { Bench } from './measurement.ts'

const machinesSchema = z.array(z.object({ id: z.string(), role: z.string(), address: z.string() }))

export async function mastersOf(bench: Bench): Promise<{ id: string; address: string }[]> {
  const { stdout } = await bench.holdfast(['get', 'machines', bench.cluster, '--output', 'json'])
  return machinesSchema.parse(JSON.parse(stdout)).filter(({ role }) => role === 'master')
}

export function cloudOf(bench: Bench): ReturnType<typeof openLocalCloud> {
  const home = resolveHome({ ...process.env, HOLDFAST_HOME: join(bench.folder, 'home') })
  const assets = async (): Promise<never> => {
    throw new Error('the bench creates machines only through the command line')
  }
  return openLocalCloud({ home, storeUrl: home.storeUrl, assets, agent: assets })
}

/**
 * Kills followers and deletes their volumes. The etcd `main` leader survives, so every acknowledged write does too.
 * @returns `performance.now()` at the kill
 */
export async function loseFollowers(bench: Bench, count: number): Promise<number> {
  const cloud = cloudOf(bench)
  const { stdout } = await bench.holdfast(['etcd', 'status', bench.cluster, '--output', 'json'])
  const leader = (JSON.parse(stdout) as MemberStatus[]).find(
    ({ etcd, state }) => etcd === 'main' && state === 'leader',
  )
  const { machines, volumes } = await cloud.observe(bench.cluster)
  const followers = machines.filter(({ role, id }) => role === 'master' && id !== leader?.machine)
  if (followers.length !== 2) throw new Error(`expected 2 followers, found ${followers.length}`)
  const beganMs = performance.now()
  await Promise.all(
    followers.slice(-count).map(async ({ id }) => {
      await cloud.power(id, 'kill')
      const own = volumes.filter(({ attachedTo }) => attachedTo === id)
      await loseVolumes(cloud, bench.cluster, own, () => {})
    }),
  )
  return beganMs
}
