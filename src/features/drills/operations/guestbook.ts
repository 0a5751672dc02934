import { readFile } from 'node:fs/promises'
import { parseAllDocuments } from 'yaml'
import type { Service } from '../../../agent/addons/load-balancer/addresses.ts'
import { busyboxArchive, obtainBusybox } from '../../../assets/busybox.ts'
import { assetContext } from '../../../assets/resolve.ts'
import { HoldfastError, messageOf } from '../../../base/errors.ts'
import { asStep, warn } from '../../../base/events.ts'
import { retry } from '../../../base/until.ts'
import { hasOnlyLegacyMasters } from '../../../core/legacy.ts'
import type { BinVolume } from '../../../core/plan/recycle-bin.ts'
import type { KubeApi, KubeObject } from '../../../kube/api/api.ts'
import { withAdminApi } from '../../../operations/access/admin-entry.ts'
import { takeBackups } from '../../../operations/backups/backups.ts'
import { loadImage } from '../../../operations/machines/load-image.ts'
import { type Cluster, type Operation, throwIfStopped } from '../../../operations/operation.ts'
import { entriesAt, requestApplication } from '../application.ts'

const manifestFile = new URL('../../../../assets/guestbook.yaml', import.meta.url)
export const namespace = 'holdfast-guestbook'
const inCore = (resource: string): string => `/api/v1/namespaces/${namespace}/${resource}/guestbook`
const paths = {
  Namespace: `/api/v1/namespaces/${namespace}`,
  ConfigMap: inCore('configmaps'),
  PersistentVolumeClaim: inCore('persistentvolumeclaims'),
  Service: inCore('services'),
  Deployment: `/apis/apps/v1/namespaces/${namespace}/deployments/guestbook`,
}

const stepTimeoutMs = 180_000
const pauseMs = 250

/**
 * Installs the demo application, or reuses an existing one with its data, and waits until every replica responds.
 * @returns its URL; undefined, with a warning, if this cluster cannot run it
 * @throws HoldfastError `demo-application-not-ready`
 */
export async function startGuestbook(operation: Operation, cluster: Cluster): Promise<string | undefined> {
  const { report, stop, home } = operation
  const lacking = await missingPrerequisite(cluster)
  if (lacking) {
    warn(report, `The demo runs without its application, because ${lacking}.`)
    return undefined
  }
  const image = await obtainBusybox(await assetContext({ cache: home.cache, report, stop }))
  if (!image) return undefined
  const path = busyboxArchive(image.dir)
  await loadImage(operation, cluster, { source: path, path })
  let isInstalled = false
  return retriedStep(operation, cluster, 'guestbook', 'Start the guestbook', notReady, async (api) => {
    if (!isInstalled) await install(api)
    isInstalled = true
    return urlOnceReady(api)
  })
}

export interface Guestbook {
  url: string
  entries: string[]
}

/** Waits until every replica responds. @throws HoldfastError `demo-failed` */
export const readGuestbook = (operation: Operation, cluster: Cluster): Promise<Guestbook> =>
  retriedStep(operation, cluster, 'guestbook-read', "Read the guestbook's entries", failed, async (api) => {
    const url = await urlOnceReady(api)
    return { url, entries: await entriesAt(url) }
  })

/**
 * Takes a backup, deletes the guestbook's namespace, and waits until it is gone.
 * @returns what it held; undefined, with a warning and no deletion, if its data would be lost
 * @throws HoldfastError `demo-failed`
 */
export async function deleteGuestbook(
  operation: Operation,
  cluster: Cluster,
): Promise<Guestbook | undefined> {
  if (!(await withAdminApi(cluster, isVolumeRetained))) {
    warn(
      operation.report,
      `The demo skips this step, because the recycle bin of ${cluster.name} does not cover the guestbook's volume. Check spec.recycleBin.`,
    )
    return undefined
  }
  const guestbook = await readGuestbook(operation, cluster)
  await takeBackups(operation, cluster, ['main'])
  throwIfStopped(operation)
  await retriedStep(
    operation,
    cluster,
    'guestbook-delete',
    `Delete namespace ${namespace}`,
    failed,
    async (api) => {
      const found = await api.tryGet(paths.Namespace)
      if (!found) return
      if (!found.metadata?.deletionTimestamp) await api.delete(paths.Namespace)
      throw new Error('the namespace is terminating')
    },
  )
  return guestbook
}

async function isVolumeRetained(api: KubeApi): Promise<boolean> {
  const claim = await api.get<{ spec: { volumeName: string } }>(paths.PersistentVolumeClaim)
  const volume = await api.get<BinVolume>(`/api/v1/persistentvolumes/${claim.spec.volumeName}`)
  return volume.spec?.persistentVolumeReclaimPolicy === 'Retain'
}

/** Shows each failed attempt as the step's progress. */
function retriedStep<T>(
  operation: Operation,
  cluster: Cluster,
  id: string,
  title: string,
  onTimeout: (cluster: Cluster, cause: unknown) => HoldfastError,
  attempt: (api: KubeApi) => Promise<T>,
): Promise<T> {
  return withAdminApi(cluster, (api) =>
    asStep(operation.report, id, title, (progress) => {
      const reported = (): Promise<T> =>
        attempt(api).catch((error: unknown) => {
          progress(messageOf(error))
          throw error
        })
      return retry(
        reported,
        { timeoutMs: stepTimeoutMs, everyMs: pauseMs },
        () => operation.stop.aborted,
      ).catch((error: unknown) => {
        throwIfStopped(operation)
        throw onTimeout(cluster, error)
      })
    }),
  )
}

async function missingPrerequisite(cluster: Cluster): Promise<string | undefined> {
  const { cloud, declaration } = cluster
  const { storage, loadBalancer, kubeProxy }: Record<string, boolean | undefined> =
    declaration.cluster.spec.addons
  const off = Object.entries({ storage, loadBalancer, kubeProxy }).find(([, isOn]) => isOn === false)
  if (off) return `spec.addons.${off[0]} of ${cluster.name} is false`
  const { machines } = await cloud.observe(cluster.name)
  return hasOnlyLegacyMasters(machines) ? `the masters of ${cluster.name} run a legacy agent` : undefined
}

async function install(api: KubeApi): Promise<void> {
  for (const document of parseAllDocuments(await readFile(manifestFile, 'utf8'))) {
    const object = document.toJS() as KubeObject & { kind: keyof typeof paths }
    await api.patch(paths[object.kind], object, { type: 'apply' })
  }
}

/** @throws Error with what is missing */
async function urlOnceReady(api: KubeApi): Promise<string> {
  const { spec } = await api.get<{ spec: { replicas: number } }>(paths.Deployment)
  const address = (await api.get<Service>(paths.Service)).status?.loadBalancer?.ingress?.[0]?.ip
  if (!address) throw new Error('its Service has no address yet')
  const url = `http://${address}/`
  // The response identifies the replica, and the load balancer chooses one at random.
  const answering = new Set<string>()
  for (let tries = 0; tries < 5 * spec.replicas && answering.size < spec.replicas; tries++) {
    const answer = await requestApplication(url, 'GET').catch((error: unknown) => {
      throw new Error(`${url} is not responding yet: ${messageOf(error)}`)
    })
    if (answer.status !== 200) throw new Error(`${url} returned status ${answer.status}`)
    answering.add(answer.body.replace(/ .*/s, ''))
  }
  if (answering.size < spec.replicas) throw new Error(`${answering.size} of ${spec.replicas} replicas are up`)
  return url
}

const notReady = (cluster: Cluster, cause: unknown): HoldfastError =>
  new HoldfastError(
    'demo-application-not-ready',
    `The demo application did not start in ${cluster.name} within ${stepTimeoutMs / 1000} s: ${messageOf(cause)}`,
    {
      remedy: `No master was killed. Check \`holdfast --cluster ${cluster.name} kubectl get pods,events --namespace ${namespace}\`, and rerun the demo.`,
      cause,
    },
  )

const failed = (cluster: Cluster, cause: unknown): HoldfastError =>
  new HoldfastError(
    'demo-failed',
    `The demo waited ${stepTimeoutMs / 1000} s for its application: ${messageOf(cause)}`,
    {
      remedy: `Check \`holdfast --cluster ${cluster.name} kubectl get pods,events --namespace ${namespace}\`.`,
      cause,
    },
  )
