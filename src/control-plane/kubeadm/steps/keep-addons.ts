import { isDeepStrictEqual } from 'node:util'
import type { Found } from '../../../agent/installed/manifest.ts'
import type { Host } from '../../../base/exec/host.ts'
import { retry } from '../../../base/until.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { Deployment } from '../../../kube/api/objects.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import type { KubeadmAddon } from '../host/installed.ts'
import { controlPlaneUpgradeFolder } from '../host/paths.ts'
import { readFiles } from '../host/read-files.ts'
import { addonPaths, hasOwnImage } from '../preflight/addon-drift.ts'

/*
 * kubeadm would overwrite CoreDNS and kube-proxy. An adopted cluster does not record what kubeadm once installed, so a
 * field that its administrator has removed looks like one that is new. An upgrade therefore changes only the images.
 */

type Api = () => Promise<Pick<KubeApi, 'tryGet' | 'replace' | 'patch'>>
type Saved = Record<string, Found & Record<string, unknown>>

/** An apiserver may have just restarted, and controllers write to the same objects. */
const attempts = { timeoutMs: 60_000, everyMs: 1_000 }

const inSystem = (resource: string): string => `/api/v1/namespaces/kube-system/${resource}`

const overwritten = [
  ...Object.values(addonPaths),
  ...['coredns', 'kube-proxy']
    .flatMap((name) => [`configmaps/${name}`, `serviceaccounts/${name}`])
    .map(inSystem),
  inSystem('services/kube-dns'),
  '/apis/rbac.authorization.k8s.io/v1/clusterroles/system:coredns',
]

const fileIn = (folder: string): string => inKubernetes(`${folder}/addons.json`)

async function readSaved(host: Host, folder: string): Promise<Saved | undefined> {
  const text = (await readFiles(host, [fileIn(folder)])).get(fileIn(folder))
  return text ? JSON.parse(text) : undefined
}

const containersIn = (workload: unknown) => (workload as Deployment).spec?.template?.spec?.containers ?? []

/** @param images the new version's, as kubeadm lists them */
export async function setAddonImages(
  api: Api,
  addons: readonly KubeadmAddon[],
  images: readonly string[],
): Promise<void> {
  for (const name of addons)
    await retry(async () => {
      const found = await (await api()).tryGet<Found>(addonPaths[name])
      if (!found || hasOwnImage(found, name) || !containersIn(found).some((one) => one.name === name)) return
      const image = images.find((one) => one.includes(`/${name}:`))
      if (!image) throw new Error(`kubeadm lists no image for ${name}`)
      const patch = { spec: { template: { spec: { containers: [{ name, image }] } } } }
      await (await api()).patch(addonPaths[name], patch, { type: 'strategic' })
    }, attempts)
}

/** For a kubeadm that cannot skip its add-ons: puts their objects back afterwards, also when an upgrade is resumed. */
export async function keepingAddons(api: Api, host: Host, upgrade: () => Promise<unknown>): Promise<void> {
  if (!(await readSaved(host, controlPlaneUpgradeFolder))) {
    const saved: Saved = {}
    for (const path of overwritten) {
      const found = await (await api()).tryGet<Saved[string]>(path)
      if (found) saved[path] = found
    }
    await host.writeFile(fileIn(controlPlaneUpgradeFolder), JSON.stringify(saved))
  }
  await upgrade()
  await restoreAddons(api, host, controlPlaneUpgradeFolder)
}

/** Puts back the objects that are saved in this directory, if any. */
export async function restoreAddons(api: Api, host: Host, folder: string): Promise<void> {
  for (const [path, before] of Object.entries((await readSaved(host, folder)) ?? {}))
    await retry(async () => {
      const now = await (await api()).tryGet<Saved[string]>(path)
      const object = now && withEdits(before, now)
      // Another field manager, so that the next upgrade still sees that an administrator has chosen an image.
      if (!isDeepStrictEqual(object, now))
        await (await api()).replace(`${path}?fieldManager=holdfast-kept`, object)
    }, attempts)
}

/** The object as it was, with kubeadm's new image, permissions and migrated configuration. Pure. */
function withEdits(before: Saved[string], now: Saved[string]): Saved[string] {
  const { metadata, status: _status, ...content } = structuredClone(before)
  const object: Saved[string] = { ...now, ...content, metadata: { ...now.metadata } }
  for (const field of ['labels', 'annotations'] as const)
    if (metadata?.[field] && object.metadata)
      object.metadata[field] = { ...metadata[field], ...now.metadata?.[field] }
  for (const container of containersIn(object)) {
    const image = containersIn(now).find(({ name }) => name === container.name)?.image
    if (image && !hasOwnImage(before, container.name)) container.image = image
  }
  const migrated = Object.entries(now['data'] ?? {}).filter(([key]) =>
    /^(Corefile.*|config\.conf)$/.test(key),
  )
  if (content['data']) object['data'] = { ...content['data'], ...Object.fromEntries(migrated) }
  const [rules, given] = [content['rules'], now['rules']]
  if (Array.isArray(rules) && Array.isArray(given))
    object['rules'] = [
      ...given,
      ...rules.filter((rule) => !given.some((one) => isDeepStrictEqual(one, rule))),
    ]
  return object
}
