import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, get as httpGet } from 'node:http'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { execa } from 'execa'
import { listen } from '../../aws-emulator/listen.ts'
import { call, get, targetOf } from '../../e2e/support/client.ts'
import { askJson, holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { cloud, inventory } from '../../e2e/support/machines.ts'
import { base } from '../../e2e/support/place.ts'
import { asYaml } from '../../features/fleet/app.ts'
import { helmBinary } from '../charts/support.ts'

export const [hub, east, west] = ['shop-hub', 'shop-east', 'shop-west']
export const oneMachine = ['--masters', '1', '--workers', '0', '--egress', 'none']
export const otherThan = (member: string) => (member === east ? west : east)

export function fileWith(objects: object[]): string {
  const file = join(base, 'app.yaml')
  writeFileSync(file, asYaml(objects))
  return file
}

export const apply = (name: string, objects: object[], ...words: string[]) =>
  holdfast(['fleet', 'apply', 'shop', '--app', name, '-f', fileWith(objects), ...words], 400_000)

export const works = () => mustRun(['fleet', 'validate', 'shop', '--wait', '3m'])
export const appNamed = async (name: string) =>
  (await askJson(['fleet', 'apps'])).find((one) => one.name === name)

export const podsOn = async (member: string, app: string) =>
  (await get(targetOf(member), `/api/v1/namespaces/${app}/pods`)).items
    .filter(({ metadata }) => !metadata.deletionTimestamp)
    .map(({ metadata }) => metadata)

export const claimOn = async (member: string, app: string) =>
  (await get(targetOf(member), `/api/v1/namespaces/${app}/persistentvolumeclaims/${app}`)).metadata.uid

export const statusOn = async (cluster: string, path: string) =>
  (await call(targetOf(cluster), 'GET', path)).status

/** Its machine loses its power, and its group starts no other. */
export async function killForGood(cluster: string): Promise<void> {
  const [group] = (await inventory(cluster)).groups.filter(({ role }) => role === 'master')
  const [declared] = [await askJson(['get', 'ig', group.name, '--name', cluster])].flat()
  const [machine] = (await inventory(cluster)).machines
  await mustRun(['replace', '-f', fileWith([{ ...declared, spec: { ...declared.spec, size: 0 } }])])
  // With the API down, the plan cannot check what the machine holds.
  const update = mustRun(['update', 'cluster', cluster, '--yes', '--delete-data'])
  await Promise.all([cloud().power(machine.id, 'kill'), update])
}

export async function bringBack(cluster: string): Promise<void> {
  const [group] = (await inventory(cluster)).groups.filter(({ role }) => role === 'master')
  const [declared] = [await askJson(['get', 'ig', group.name, '--name', cluster])].flat()
  await mustRun(['replace', '-f', fileWith([{ ...declared, spec: { ...declared.spec, size: 1 } }])])
  await mustRun(['update', 'cluster', cluster, '--yes'])
}

const ask = (address: string) =>
  new Promise<void>((resolve, reject) => {
    httpGet(`http://${address}/`, { agent: false, signal: AbortSignal.timeout(2_000) }, (answer) =>
      answer.resume().on('end', resolve).on('error', reject),
    ).on('error', reject)
  })

/** Ten requests a second, each on a new connection, for at most ten minutes. One that fails is tried once more. */
export async function startClient(app: string, given?: string) {
  const address = given ?? (await appNamed(app)).addresses[0].address
  const seen = { sent: 0, retried: 0, failed: 0, longestGapMs: 0 }
  let [last, isStopped] = [performance.now(), false]
  const answered = () => {
    seen.longestGapMs = Math.max(seen.longestGapMs, Math.round(performance.now() - last))
    last = performance.now()
  }
  /** By time and reason. */
  const errors: Record<string, number> = {}
  const note = ({ code }: NodeJS.ErrnoException) => {
    const key = `${new Date().toISOString().slice(11, 19)} ${code}`
    errors[key] = (errors[key] ?? 0) + 1
  }
  const again = (error: Error) => {
    seen.retried++
    note(error)
    return ask(address)
  }
  const requests: Promise<unknown>[] = []
  void (async () => {
    for (; !isStopped && seen.sent < 6_000; seen.sent++) {
      requests.push(
        ask(address)
          .catch(again)
          .then(answered, () => seen.failed++),
      )
      await sleep(100)
    }
  })()
  return async (what: string) => {
    isStopped = true
    await Promise.all(requests)
    answered()
    console.log(`${what}, ${app}: ${JSON.stringify({ ...seen, errors })}`)
    return seen
  }
}

/** A repository on loopback with one chart, called `app`. */
export async function serveChart(chart: string) {
  const [helm, folder] = [await helmBinary(), mkdtempSync(join(base, 'repository-'))]
  await execa(helm, ['package', chart, '--destination', folder])
  await execa(helm, ['repo', 'index', folder])
  const server = createServer(({ url = '' }, answer) => answer.end(readFileSync(join(folder, basename(url)))))
  return { url: `http://127.0.0.1:${await listen(server, '127.0.0.1')}`, stop: () => server.close() }
}

/** The next file would inherit a fleet that stays. */
export async function deleteShop(): Promise<void> {
  try {
    await mustRun(['fleet', 'delete', 'shop', '--yes'])
  } finally {
    for (const cluster of [hub, east, west])
      await holdfast(['delete', 'cluster', cluster, '--yes', '--delete-data'])
  }
}
