import { chmod, mkdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { parseDocument } from 'yaml'
import { ports } from '../../base/constants.ts'
import { HoldfastError, messageOf } from '../../base/errors.ts'
import { untilClear } from '../../base/until.ts'
import { controllers } from '../../core/quorum/components.ts'
import { apiserverFolder, auditFolder, renderApiserverFiles } from '../../kube/config/apiserver-files.ts'
import {
  controlPlanePatches,
  healthExclusions,
  type MasterFacts,
  renderInitConfiguration,
} from '../../kube/config/kubeadm-config.ts'
import type { ComponentField } from '../../kube/settings/component.ts'
import { COMPONENT_FIELDS, COMPONENTS } from '../../spec/settings/types.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import type { SecretsKeys } from '../../state/pki/secrets-keys.ts'
import { command } from '../command.ts'
import { adminConf, folders, kubeletConf, superAdminConf } from '../context.ts'
import { recordEvent } from '../events/record.ts'
import { readIfThere, writeDurably, writeIfChanged } from '../files.ts'
import { manifestOf } from '../static-pod.ts'
import { isStopped } from '../stopped.ts'
import { keepServedCertificate, trustAuthorities } from './certificates/authorities.ts'
import { useRotatingCertificate } from './certificates/rotating-certificate.ts'
import { endRenewal, expiryOfKubeconfig, isComplete, removeHalfWritten, replaceDue } from './kubeadm-files.ts'

const kubeadmConfig = '/etc/holdfast/kubeadm.yaml'
/** kubeadm writes manifests here, so that kubelet does not see them yet. */
const rendered = join(folders.state, 'manifests')
/** The configuration last prepared since boot. If it is unchanged, a restarted agent skips kubeadm and saves CPU. */
const prepared = '/run/holdfast-prepared'
export const kubeletPem = '/var/lib/kubelet/pki/kubelet-client-current.pem'

const allPhases = [
  'preflight',
  'certs',
  'kubeconfig',
  'etcd',
  'control-plane',
  'kubelet-start',
  'wait-control-plane',
  'upload-config',
  'upload-certs',
  'mark-control-plane',
  'bootstrap-token',
  'kubelet-finalize',
  'addon/coredns',
  'addon/kube-proxy',
  'show-join-command',
]

/**
 * kubeadm exits before garbage collection would pay off. It is killed when the agent exits, because the next agent
 * starts its own, and two concurrent runs would write the same files.
 */
export const kubeadm = (
  args: readonly string[],
  { env = {}, timeoutMs = 120_000 }: { env?: Record<string, string>; timeoutMs?: number } = {},
): Promise<string> =>
  command('setpriv', ['--pdeathsig', 'KILL', 'kubeadm', ...args], {
    env: { GOGC: 'off', ...env },
    timeoutMs,
  })

/** Runs `kubeadm init` with only these phases, in a single process. */
export const kubeadmInit = (phases: ReadonlySet<string>): Promise<string> =>
  kubeadm([
    'init',
    `--config=${kubeadmConfig}`,
    `--skip-phases=${allPhases.filter((name) => !phases.has(name)).join(',')}`,
  ])

/** Call before the apiserver starts. @action keep-files */
export async function writeApiserverFiles(cluster: ClusterSpec, secretsKeys: SecretsKeys): Promise<void> {
  await mkdir(auditFolder, { recursive: true, mode: 0o700 })
  const files = Object.entries(renderApiserverFiles(cluster, secretsKeys))
  await Promise.all(files.map(([name, text]) => writeIfChanged(join(apiserverFolder, name), text)))
}

/**
 * Creates this master's certificates, kubeconfigs and kubelet configuration, and starts kubelet.
 * @param beforeStart called once the kubeconfigs exist, unless kubelet was already prepared since the boot.
 * @param adjust applies the declared settings to one of kubeadm's manifests.
 * @action boot-machine
 */
export async function startKubelet(
  facts: MasterFacts,
  progress: (reason: string) => void,
  beforeStart: () => Promise<void>,
  adjust: (field: ComponentField, manifest: string) => Promise<string>,
): Promise<void> {
  await forgetOldAddress(facts.address)
  const config = renderInitConfiguration(facts, folders.patches)
  const patches = controlPlanePatches()
  const wanted = JSON.stringify({ config, patches })
  if ((await readIfThere(prepared)) === wanted && (await isComplete('/etc/kubernetes'))) {
    await command('systemctl', ['start', 'kubelet'])
    return
  }
  reportRemoved(await removeHalfWritten('/etc/kubernetes'), progress)
  await writeIfChanged(kubeadmConfig, config)
  for (const [name, content] of Object.entries(patches)) {
    await writeIfChanged(join(folders.patches, name), content)
  }
  await Promise.all([folders.manifests, rendered].map((folder) => mkdir(folder, { recursive: true })))
  await makeCertificates()
  await beforeStart()
  await kubeadmInit(new Set(['kubelet-start']))
  await closeKubeletConfig()
  await renderManifests()
  for (const field of COMPONENT_FIELDS) {
    const file = join(rendered, `${COMPONENTS[field]}.yaml`)
    await writeIfChanged(file, await adjust(field, await readFile(file, 'utf8')))
  }
  await writeDurably(prepared, wanted)
}

/** kubeadm leaves the kubelet configuration world-readable. */
export const closeKubeletConfig = (): Promise<void> => chmod('/var/lib/kubelet/config.yaml', 0o600)

/**
 * Replaces files that are about to expire or incomplete, while everything runs. The apiserver reloads its
 * certificates (`dynamiccertificates` in Kubernetes); running controllers are restarted.
 * @action renew-certificates
 */
export async function renewCertificates(progress: (reason: string) => void, now: number): Promise<void> {
  await keepServedCertificate()
  const removed = await replaceDue('/etc/kubernetes', now, async () => {
    if (await isComplete('/etc/kubernetes')) return
    const bypass = await readIfThere(superAdminConf)
    // kubeadm creates it together with the others.
    await makeCertificates().finally(() => bypass === undefined && rm(superAdminConf, { force: true }))
  })
  reportRemoved(removed, progress)
  await endRenewal()
  if (removed.length > 0) recordEvent('CertificatesRenewed', `renewed ${removed.join(', ')}`)
  await trustAuthorities(adminConf)
  const trustedMore = await trustAuthorities(kubeletConf)
  if (removed.includes('kubelet.conf')) await command('systemctl', ['restart', 'kubelet'])
  else if (trustedMore) await command('systemctl', ['try-restart', 'kubelet'])
  const manifests = await Promise.all(controllers.map((name) => readIfThere(manifestOf(name))))
  if (manifests.some((manifest) => manifest !== undefined)) await startControllers()
}

/** Creates missing files and keeps existing ones. */
async function makeCertificates(): Promise<void> {
  await kubeadmInit(new Set(['certs', 'kubeconfig']))
  await useRotatingCertificate({ kubeletConf, pem: kubeletPem, authority: join(folders.pki, 'ca.crt') })
  await keepServedCertificate()
  for (const kubeconfig of [adminConf, kubeletConf]) await trustAuthorities(kubeconfig)
}

function reportRemoved(names: readonly string[], progress: (reason: string) => void): void {
  if (names.length > 0) progress(`recreated: ${names.join(', ')}`)
}

/** Deletes files that contain the machine's previous address, so that they are recreated. */
async function forgetOldAddress(address: string): Promise<void> {
  const file = join(folders.state, 'address')
  const before = await readIfThere(file)
  if (before === address) return
  if (before !== undefined) {
    // A master's kubelet also talks to the apiserver on its own machine.
    const certificate = ['pki/apiserver.crt', 'pki/apiserver.key']
    const outdated = [...certificate, 'controller-manager.conf', 'scheduler.conf', 'kubelet.conf']
    await Promise.all(outdated.map((name) => rm(join('/etc/kubernetes', name), { force: true })))
  }
  await writeDurably(file, address)
}

/**
 * Has kubeadm render the static pod manifests outside kubelet's directory. Each is copied there atomically when its
 * component is due to start.
 */
const renderManifests = (): Promise<string> =>
  kubeadm(['init', 'phase', 'control-plane', 'all', '--dry-run', `--config=${kubeadmConfig}`], {
    env: { KUBEADM_INIT_DRYRUN_DIR: rendered },
  })

/** When annotations change, kubelet restarts the pod. */
async function startStaticPod(component: string, annotations: Record<string, string> = {}): Promise<void> {
  const manifest = parseDocument(await readFile(join(rendered, `${component}.yaml`), 'utf8'))
  for (const [name, value] of Object.entries(annotations)) {
    manifest.setIn(['metadata', 'annotations', name], value)
  }
  await writeIfChanged(manifestOf(component), manifest.toString())
}

/**
 * Returns when the apiserver is ready, or fails after half a minute, because its manifest may have been removed
 * again. `mayRun` throws if it must not run. It is called before and after writing the manifest, because its result
 * may change.
 * @action boot-machine
 */
export async function startApiserver(
  address: string,
  mayRun: () => void,
  wait: Omit<ApiserverWait, 'timeoutMs'>,
): Promise<void> {
  mayRun()
  await startStaticPod('kube-apiserver')
  try {
    mayRun()
  } catch (error) {
    await rm(manifestOf('kube-apiserver'), { force: true })
    throw error
  }
  await waitForApiserver(address, { timeoutMs: 30_000, ...wait })
}

/**
 * Starts the two components that need an apiserver; before that they would only waste CPU time. They read their
 * certificate once at startup, so a new certificate restarts them.
 * @action boot-machine
 */
export async function startControllers(): Promise<void> {
  await Promise.all(
    controllers.map(async (name) => {
      if (isStopped(name)) return
      const kubeconfig = `${name.replace('kube-', '')}.conf`
      const expires = await expiryOfKubeconfig(join('/etc/kubernetes', kubeconfig))
      await startStaticPod(name, { 'holdfast.dev/certificate-expires': expires })
    }),
  )
}

interface ApiserverWait {
  timeoutMs: number
  path?: string
  progress?: (reason: string) => void
}

/** Waits until the apiserver at `address` is ready, ignoring etcd `events`. Times out with the last reason. */
export async function waitForApiserver(
  address: string,
  { timeoutMs, path = `/readyz?${healthExclusions}`, progress = () => {} }: ApiserverWait,
): Promise<void> {
  const { kubeApi } = await import('../../kube/api/api.ts')
  const [ca, cert, key] = await Promise.all(
    ['ca.crt', 'apiserver-kubelet-client.crt', 'apiserver-kubelet-client.key'].map((name) =>
      readFile(join(folders.pki, name), 'utf8'),
    ),
  )
  const api = kubeApi({
    server: `https://${address}:${ports.apiserver}`,
    ca: ca ?? '',
    cert: cert ?? '',
    key: key ?? '',
    timeoutMs: 2_000,
  })
  const reason = await untilClear(
    () =>
      api.rawGet(path).then(
        () => undefined,
        (error: unknown) => messageOf(error).split('\n')[0] ?? '',
      ),
    { timeoutMs, everyMs: 200, progress: (why) => progress(`the apiserver is not ready yet: ${why}`) },
  ).finally(() => api.close())
  if (reason === undefined) return
  throw new HoldfastError(
    'apiserver-not-ready',
    `the apiserver at ${address} was not ready within ${timeoutMs / 1000} s: ${reason}`,
  )
}
