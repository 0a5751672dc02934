import { parseAllDocuments } from 'yaml'
import { decideObject } from '../../../agent/installed/decide.ts'
import {
  collectionOf,
  configMap,
  type Found,
  type Manifest,
  pathOf,
} from '../../../agent/installed/manifest.ts'
import type { Host } from '../../../base/exec/host.ts'
import { retry } from '../../../base/until.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { KubeadmInput } from '../agent/master/kubeadm.ts'
import {
  installedFormat,
  installedName,
  installedPath,
  type KubeadmAddon,
  readInstalled,
} from '../host/installed.ts'
import type { StepContext } from './step-context.ts'

/** An apiserver may have just restarted, and controllers write to the same objects. */
const attempts = { timeoutMs: 60_000, everyMs: 1_000 }

/**
 * Updates add-ons to this host's kubeadm version, and records their manifests. Unlike `kubeadm upgrade`, it keeps
 * users' edits: see docs/reference/installed.md.
 */
export async function installAddons(
  { agents, api }: StepContext,
  host: Host,
  input: KubeadmInput,
  addons: readonly KubeadmAddon[],
): Promise<void> {
  for (const addon of addons) {
    const printed = manifestsIn(await agents.run(host, 'print-addon', { ...input, addon }))
    await retry(async () => install(await api(), addon, printed), attempts)
  }
}

/** Pure. */
export const manifestsIn = (printed: string): Manifest[] =>
  parseAllDocuments(printed).flatMap((document) => {
    const { status: _status, metadata, ...rest } = document.toJS() ?? {}
    const { resourceVersion: _version, creationTimestamp: _created, ...named } = metadata ?? {}
    return metadata ? { ...rest, metadata: named } : []
  })

/** kubeadm prints only its defaults. The live ConfigMap has the proxy mode and declared fields that other steps set. */
const isProxyConfig = ({ kind, metadata }: Manifest): boolean =>
  kind === 'ConfigMap' && metadata.name === 'kube-proxy'

async function install(api: KubeApi, component: KubeadmAddon, printed: readonly Manifest[]): Promise<void> {
  const manifests: Manifest[] = []
  for (const manifest of printed) {
    const found = await api.tryGet<Found & { data?: object }>(pathOf(manifest))
    if (isProxyConfig(manifest)) {
      if (!found) throw new Error('the kube-proxy ConfigMap is missing')
      manifests.push({ ...manifest, data: found.data })
      continue
    }
    manifests.push(manifest)
    const step = decideObject({ manifest, component, isOn: true, adopts: true }, found)
    if (step.do === 'create') await api.create(collectionOf(manifest), step.object)
    if (step.do === 'replace') await api.replace(pathOf(manifest), step.object)
  }
  await record(api, component, manifests)
}

/** Call after the declared fields change, so that a deleted ConfigMap is recreated with them. */
export async function recordProxyConfig(api: KubeApi): Promise<void> {
  const { manifests = [] } = (await readInstalled(api)).find(({ name }) => name === 'kube-proxy') ?? {}
  const config = manifests.find(isProxyConfig)
  if (!config) return
  const { data } = await api.get<Found & { data?: object }>(pathOf(config))
  await record(api, 'kube-proxy', manifests.with(manifests.indexOf(config), { ...config, data }))
}

async function record(api: KubeApi, addon: KubeadmAddon, manifests: Manifest[]): Promise<void> {
  const entry = configMap(installedName, { [addon]: installedFormat.write({ manifests }) })
  if (await api.tryGet(installedPath)) await api.patch(installedPath, entry)
  else await api.create(collectionOf(entry), entry)
}
