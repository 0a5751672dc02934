import type { Host } from '../../../base/exec/host.ts'
import { masterManifests } from '../../../core/plan/host-node.ts'
import { keys } from '../../../state/store/keys.ts'
import { type MasterFiles, masterFilesFormat } from '../manifests/master-files.ts'
import { manifestsFor } from '../manifests/new-manifests.ts'
import { versionIn } from '../manifests/static-pod.ts'
import { readHostFacts } from '../observe/host-facts.ts'
import { placeholderMark } from '../paths.ts'
import type { StepContext } from './step-context.ts'

/** The master of a lost cluster, while `restore` creates it again. */
export async function readFormerMaster({ store, cluster }: StepContext): Promise<MasterFiles | undefined> {
  const key = keys.masterFiles(cluster.metadata.name)
  const stored = await store.get(key)
  return stored && masterFilesFormat.parse(stored.value, key)
}

/** Gives the first host its keys, files and manifests. The cluster is founded without data, and gets the backup's later. */
export async function placeFormerMaster(
  { agents, cluster }: StepContext,
  host: Host,
  address: string,
  former: MasterFiles,
): Promise<void> {
  const { networks } = await readHostFacts(host)
  const translated = manifestsFor(former, { name: host.name, address, networks })
  const inVersion = (text: string): string =>
    text.replaceAll(`:v${versionIn(former.pods)}`, `:v${cluster.spec.kubernetesVersion}`)
  const manifests = Object.fromEntries(masterManifests.map((name) => [name, inVersion(translated[name])]))
  await host.writeFile(placeholderMark, '')
  await agents.run(host, 'write-files', { files: former.files })
  await agents.run(host, 'start-pods', { manifests })
}
