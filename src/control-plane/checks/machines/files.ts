import { posix } from 'node:path'
import type { PrintedFile } from '../../../base/exec/probes.ts'
import { masterManifests } from '../../../core/plan/host-node.ts'
import { certificateFiles, inKubernetes, kubeletPaths } from '../../../kube/kubeadm/paths.ts'
import {
  type Component,
  type Flag,
  flagsOf,
  type Manifests,
  mainContainer,
  mountsOf,
  onHost,
  sharedPod,
} from '../../../kube/kubeadm/static-pod.ts'

/** Decides which files of a machine hold certificates that are in use. A leftover copy is not one of them. Pure. */

export interface Setup {
  manifests: Manifests
  /** Empty while kubelet is not running. */
  kubeletFlags: readonly Flag[]
  /** Certificates of the control plane's own services. */
  otherFiles?: readonly string[] | undefined
}

interface FileInUse {
  path: string
  /** If it exists, it has to contain a certificate. A configuration file need not. */
  isRequired: boolean
}

const fields = 'certificate-authority|client-certificate|tlsCertFile|clientCAFile|serverTLSBootstrap'
const publicParts = `-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----|(${fields})(-data)?"?: *"?[[:alnum:]_./+=-]+`

/**
 * Prints the files that exist, for `publicPartsIn`. Only certificates and their paths leave the machine. Those in
 * comments are not in use. No `#` of a file gets past `sed`, so `-#` marks the change times and the start of each file.
 */
export const printPublicParts = (quotedPaths: string): string =>
  `{ find -L ${quotedPaths} -maxdepth 0 -type f -printf '-#%Cs %p\\n' -exec sed -s -e '1i-#' -e '1F;10000,$d;/^ *#/d;y/#/!/' {} + |
grep -azoE -- '-#[[:space:]]?[^[:cntrl:]]+|${publicParts}' | tr '\\0' '\\n'; } 2>/dev/null`

export function publicPartsIn(output: string): Map<string, PrintedFile> {
  const parts = output.split(/^-#/m)
  const texts = new Map(
    parts.map((part) => {
      const [, path, text = ''] = /^\n([^\n]+)\n?(.*)/s.exec(part) ?? []
      return [path, text]
    }),
  )
  return new Map(
    parts.flatMap((part): [string, PrintedFile][] => {
      const [, changed, path] = /^(\d+) (.+)/.exec(part) ?? []
      return path ? [[path, { text: texts.get(path) ?? '', changedSeconds: Number(changed) }]] : []
    }),
  )
}

const namesCertificates = /(cert-?file|ca-?file|certificate|certificate-authority|sni-cert-key)$/
const namesConfiguration = /config(-file)?$/

/** A component's flags that name files, with their paths on the machine. */
export function fileFlagsOf(manifests: Manifests, component: Component): Flag[] {
  const pod = sharedPod(manifests[component])
  const container = mainContainer(pod, component)
  return flagsOf(container).flatMap(({ name, value }) => {
    const path = value.startsWith('/') && onHost(value.replace(/,.*/, ''), mountsOf(pod, container))
    return path ? { name, value: path } : []
  })
}

export const flagValue = (flags: readonly Flag[], wanted: string): string | undefined =>
  flags.findLast(({ name }) => name === wanted)?.value

/** The kubeconfig with which each process reaches the API. */
export const kubeconfigsInUse = ({ manifests, kubeletFlags }: Setup): { name: string; file: string }[] => [
  { name: 'kubelet', file: flagValue(kubeletFlags, 'kubeconfig') ?? kubeletPaths.kubeconfig },
  ...(['kube-controller-manager', 'kube-scheduler'] as const).flatMap((name) => {
    const file = flagValue(fileFlagsOf(manifests, name), 'kubeconfig')
    return file ? { name, file } : []
  }),
]

/** @param read the files that were read so far, whose fields may name others */
export function filesInUse(
  setup: Setup,
  read: ReadonlyMap<string, { text: string }> = new Map(),
): FileInUse[] {
  const { manifests, kubeletFlags } = setup
  const config = flagValue(kubeletFlags, 'config') ?? kubeletPaths.config
  const flags = [...kubeletFlags, ...masterManifests.flatMap((name) => fileFlagsOf(manifests, name))]
  const named = (pattern: RegExp): string[] =>
    flags.flatMap(({ name, value }) =>
      pattern.test(name) && value.startsWith('/') && !name.startsWith('bootstrap') ? value : [],
    )
  // A spare has kubeadm's files without its manifests, and the agent uses some of them too.
  const ofKubeadm = certificateFiles.map(inKubernetes)
  const configurations = [
    ...[config, kubeletPaths.kubeconfig, ...named(namesConfiguration)],
    ...ofKubeadm.filter((path) => path.endsWith('.conf')),
  ]
  const certificates = [
    ...[kubeletPaths.client, ...(setup.otherFiles ?? []), ...named(namesCertificates)],
    ...ofKubeadm.filter((path) => path.endsWith('.crt')),
    ...servingFiles(kubeletFlags, read.size > 0 ? (read.get(config)?.text ?? '') : undefined),
    ...configurations.flatMap((path) => referencesIn(path, read.get(path)?.text ?? '')),
  ]
  return [...new Set([...certificates, ...configurations])].map((path) => ({
    path,
    isRequired: certificates.includes(path),
  }))
}

/** @param config undefined until it was read */
function servingFiles(flags: readonly Flag[], config: string | undefined): string[] {
  if (config === undefined) return [kubeletPaths.server, kubeletPaths.selfSigned]
  const flag = flagValue(flags, 'rotate-server-certificates')
  if (flag === undefined ? /serverTLSBootstrap"?: *true/.test(config) : flag !== 'false')
    return [kubeletPaths.server]
  return flagValue(flags, 'tls-cert-file') || config.includes('tlsCertFile') ? [] : [kubeletPaths.selfSigned]
}

const referencesIn = (path: string, text: string): string[] =>
  [
    ...text.matchAll(/^(?:certificate-authority|client-certificate|tlsCertFile|clientCAFile)"?: *"?(\S+)/gm),
  ].map(([, named = '']) => posix.resolve(posix.dirname(path), named))
