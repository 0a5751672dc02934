import { andList, nearest } from '../../spec/nearest.ts'
import type { Component, HostFacts, ManifestCopy, Pod } from './facts.ts'
import {
  ago,
  edit,
  type Fault,
  type Fix,
  keepCopy,
  moveAside,
  quoted,
  type Rule,
  replace,
  restartKubelet,
  sudo,
  withHoldfast,
} from './finding.ts'
import { missingFileFix } from './kubeadm.ts'
import { componentsOf, isBroken, podOf } from './links.ts'

/** Faults of the control plane's manifests, images and files. */

type PodFault = Omit<Fault, 'link' | 'when' | 'problem'> & { why: string; when?: Fault['when'] }
type PodRule = (pod: Pod, host: HostFacts) => PodFault | undefined

const changed = ({ file, ageSeconds }: Pod): string => `${file} changed ${ago(ageSeconds)}.`

const restore = (file: string, copy: ManifestCopy): string[] => [sudo('cp', copy.file, file), restartKubelet]

const isFromUpgrade = ({ file }: ManifestCopy): boolean => file.includes('/kubeadm-backup-manifests')

const repositoryOf = (image: string): string => image.replace(/(:[^/]*)?(@.*)?$/, '')
const tagOf = (image: string): string => image.slice(repositoryOf(image).length)

/** The kubelet applies a manifest at once, so an older change is unlikely to be the cause. */
const maxChangeAgeSeconds = 7 * 86_400

/**
 * The manifest from before a recent change. Copies lie around for years, and kubeadm keeps its own after a successful
 * upgrade too. So one with another version counts only if the change was that upgrade.
 */
function copyOf({ copies, pods }: HostFacts, name: string, ageSeconds = 0): ManifestCopy | undefined {
  const fits = (copy: ManifestCopy): boolean =>
    isFromUpgrade(copy)
      ? copy.ageSeconds - ageSeconds < 3_600
      : name === 'etcd' || pods.some(({ image }) => tagOf(image) === tagOf(copy.image))
  return ageSeconds > maxChangeAgeSeconds
    ? undefined
    : copies.find((copy) => copy.name === name && fits(copy))
}

/** Going back to the earlier manifest, or else only advice. An earlier etcd may have older data, or be unable to read the present. */
function revertFix(pod: Pod, host: HostFacts, advice: string): Fix {
  const copy = copyOf(host, pod.name, pod.ageSeconds)
  if (!copy || pod.component === 'etcd') return { advice, commands: [] }
  return {
    advice: `${advice} Or go back to ${copy.file}${isFromUpgrade(copy) ? ', from before the upgrade' : ''}.`,
    commands: [keepCopy(pod.file), ...restore(pod.file, copy)],
  }
}

const duplicate: PodRule = ({ file, duplicates }) =>
  duplicates.length === 0
    ? undefined
    : {
        id: 'manifest-copy',
        why: 'it has more than one manifest',
        evidence: [
          `The kubelet reads every file in its directory, so ${andList(duplicates)} can hide ${file}.`,
        ],
        fix: { advice: 'Move the copy out.', commands: [...duplicates.map(moveAside), restartKubelet] },
      }

const invalid: PodRule = (pod, host) =>
  pod.manifestError === undefined
    ? undefined
    : {
        id: 'manifest-invalid',
        why: 'its manifest is invalid',
        evidence: [changed(pod), `The error is: ${pod.manifestError}`],
        fix: revertFix(pod, host, 'Correct the file, and restart the kubelet.'),
      }

const missingFile: PodRule = (pod, host) => {
  const unmounted = pod.flags.find(({ path }) => path && pod.crash.includes(`${path}: no such file`))
  const [missing] = pod.missingFiles
  const { path, flag } = missing ?? { path: unmounted?.path, flag: unmounted?.name }
  if (!path) return undefined
  const line = pod.flags.find(({ name }) => name === flag)?.line
  const advice = missing ? 'Restore it.' : 'Correct the path, or add a hostPath volume and a mount for it.'
  const withoutAudit = flag === 'audit-policy-file' &&
    line && [...edit(pod.file, `${line}{/--${flag}/d}`), restartKubelet]
  return {
    id: 'file-missing',
    why: `${path} is ${missing ? 'missing' : 'not in its container'}`,
    evidence: [
      `${flag ? `--${flag}` : 'A volume'} in ${pod.file} refers to it.`,
      ...quoted(pod.name, pod.crash),
    ],
    fix:
      missingFileFix(host, pod, path, flag) ??
      (withoutAudit
        ? { advice: `${advice} Or run without an audit log for now.`, commands: withoutAudit }
        : revertFix(pod, host, advice)),
  }
}

/** The messages of pflag and of Go's flag package. */
const flagError =
  /unknown flag: --([\w-]+)|not defined: -+([\w-]+)|invalid (?:argument|value) .* for (?:flag |")-+([\w-]+)/

/** A rejected flag may be a misspelling of one of these. Without it, etcd would start empty, or the API unprotected. */
const essentialFlags = [
  'data-dir',
  'client-cert-auth',
  'peer-client-cert-auth',
  'authorization-mode',
  'anonymous-auth',
  'enable-admission-plugins',
]

const badFlag: PodRule = (pod, host) => {
  const name = flagError.exec(pod.crash)?.slice(1).find(Boolean)
  const flag = pod.flags.find((one) => one.name === name)
  if (!flag) return undefined
  const isGuard =
    flag.path !== undefined ||
    nearest(flag.name, essentialFlags) !== undefined ||
    /encr|auth|admis/.test(flag.name)
  return {
    id: 'bad-flag',
    why: `it rejects --${name}`,
    evidence: [changed(pod), ...quoted(pod.name, pod.crash)],
    fix:
      flag.line && !isGuard
        ? {
            advice: `Correct line ${flag.line}, or remove it.`,
            commands: [...edit(pod.file, `${flag.line}{/--${name}/d}`), restartKubelet],
          }
        : revertFix(pod, host, 'Correct the flag, and restart the kubelet.'),
  }
}

const missingImage: PodRule = (pod, host) => {
  const { startError = '', image } = pod
  const { images, sandboxImage = '' } = host.runtime
  const isSandbox = /sandbox image/i.test(startError)
  const wanted = isSandbox ? sandboxImage : image
  if (
    pod.isRunning ||
    !(isSandbox || /Image(Pull|NeverPull|Name)/.test(startError)) ||
    images?.includes(wanted)
  )
    return undefined
  const others = (images ?? []).filter((one) => repositoryOf(one) === repositoryOf(wanted))
  // Any pause image will do. Otherwise only the version that the rest of the control plane has is safe.
  const usable = others.find(
    (one) => isSandbox || host.pods.some((other) => tagOf(other.image) === tagOf(one)),
  )
  const pull = images
    ? sudo('ctr', '--namespace=k8s.io', 'images', 'pull', wanted)
    : sudo('crictl', 'pull', wanted)
  const revert = isSandbox ? undefined : revertFix(pod, host, `Make ${wanted} available.`)
  const commands = !usable
    ? [pull]
    : isSandbox
      ? [sudo('ctr', '--namespace=k8s.io', 'images', 'tag', usable, wanted)]
      : edit(pod.file, replace(image, usable))
  return {
    id: 'image-missing',
    when: 'now',
    why: `the image ${wanted} is missing`,
    evidence: [...(isSandbox ? [] : [changed(pod)]), ...quoted('The kubelet', startError)],
    fix:
      !usable && revert?.commands.length
        ? revert
        : {
            advice: usable ? `Use ${usable}, which the host has.` : 'Check its name, and pull or import it.',
            commands: [...commands, restartKubelet],
          },
  }
}

const portInUse: PodRule = ({ name, crash }, { listeners }) => {
  const port = Number(/:(\d+): bind: address already in use/.exec(crash)?.[1])
  const holder = listeners.find(
    (one) => one.port === port && (one.unit === 'etcd.service' || !name.startsWith(one.program)),
  )
  if (!holder) return undefined
  const { program, pid, unit } = holder
  return {
    id: 'port-in-use',
    when: 'now',
    why: `${program} has its port ${port}`,
    evidence: [`${program} (PID ${pid}) listens there.`, ...quoted(name, crash)],
    fix: {
      advice: `Stop ${unit ?? program}, or give it another port.`,
      commands: [
        unit ? sudo('systemctl', 'disable', '--now', unit) : sudo('kill', String(pid)),
        restartKubelet,
      ],
    },
  }
}

const etcdServers: PodRule = (pod, { apiserver, etcd }) => {
  const portOf = (url: string): string => url.replace(/\/\/.*:/, '')
  const [given, ...more] = apiserver?.etcdServers ?? []
  const [served] = etcd?.clientUrls ?? []
  if (pod.component !== 'kube-apiserver' || !given?.includes('//127.0.0.1:') || more.length > 0 || !served)
    return undefined
  if (etcd?.clientUrls.some((url) => portOf(url) === portOf(given))) return undefined
  return {
    id: 'etcd-servers',
    why: `it looks for etcd at ${given}`,
    evidence: [changed(pod), `etcd listens at ${served}.`],
    fix: {
      advice: 'Correct --etcd-servers.',
      commands: [...edit(pod.file, `/--etcd-servers/${replace(given, served)}`), restartKubelet],
    },
  }
}

/** What a component says when something that it depends on is down. */
const secondHand =
  /deadline exceeded|connection refused|leader ?election lost|without leader elect|lost (the )?lease|x509|tls: |timed? ?out|context canceled|no route to host|storage factory|creating leases|PostStartHook|assign requested address|no space left|read-only file|permission denied|already in use|unauthorized/i

const crash: PodRule = (pod, host) => {
  const error = pod.isRunning ? pod.crash : pod.startError || pod.crash
  if (!error || secondHand.test(error) || pod.component === 'etcd') return undefined
  const copy = copyOf(host, pod.name, pod.ageSeconds)
  const isUpgrade = copy && isFromUpgrade(copy) && copy.image !== pod.image
  return {
    id: isUpgrade ? 'upgrade-failed' : 'crash',
    when: 'now',
    why: isUpgrade ? `its upgrade to ${tagOf(pod.image).slice(1)} has failed` : 'it fails with an error',
    evidence: [changed(pod), ...quoted(error === pod.crash ? pod.name : 'The kubelet', error)],
    fix: revertFix(pod, host, 'Correct what the error names, and restart the kubelet.'),
  }
}

/** An error in the log can be a symptom of any earlier rule, so only the first of these counts. */
const fromLogs = [badFlag, missingImage, portInUse, crash]

const podFaults: Rule = (host) =>
  componentsOf(host).flatMap((link) => {
    const pod = podOf(host, link)
    if (!pod) return []
    const certain = [duplicate, invalid, missingFile, etcdServers].flatMap((rule) => rule(pod, host) ?? [])
    const logged = isBroken(host, link) ? fromLogs.flatMap((rule) => rule(pod, host) ?? []).slice(0, 1) : []
    const found = [...certain, ...logged.filter(({ id }) => certain.length === 0 || id === 'bad-flag')]
    return found.map(
      ({ why, when = 'start', ...rest }): Fault => ({
        ...rest,
        link,
        when,
        problem: `${link} on ${host.name} cannot start: ${why}`,
      }),
    )
  })

function regenerateFix(component: Component): Fix {
  if (component === 'etcd' || component === 'kube-apiserver')
    return {
      advice: `Restore it from a backup of /etc/kubernetes. Otherwise run \`kubeadm init phase ${component === 'etcd' ? 'etcd local' : 'control-plane apiserver'} --config FILE\` with the cluster's original configuration.`,
      commands: [],
    }
  return {
    advice: 'Let kubeadm write it again, from the configuration in the cluster.',
    commands: [
      `${sudo('kubectl', '--kubeconfig=/etc/kubernetes/admin.conf', '--namespace=kube-system', 'get', 'configmap', 'kubeadm-config', '--output=jsonpath={.data.ClusterConfiguration}')} | ${sudo('kubeadm', 'init', 'phase', 'control-plane', component.replace('kube-', ''), '--config=/dev/stdin')}`,
    ],
  }
}

/** Holdfast itself moves manifests to these places. */
const ownPlaces = /holdfast-(stopped|recovery)\/|etcd-without-data/

const missingManifests: Rule = (host, facts) =>
  componentsOf(host).flatMap((link): Fault[] => {
    if (podOf(host, link) || host.isMachine) return []
    const file = `/etc/kubernetes/manifests/${link}.yaml`
    const own = host.copies.find((copy) => copy.name === link && ownPlaces.test(copy.file))
    const copy = own ?? copyOf(host, link)
    const fault = { link, when: 'now' as const, evidence: [`${file} is missing.`] }
    if (own?.file.includes('holdfast-recovery'))
      return [
        {
          ...fault,
          id: 'recovery-unfinished',
          problem: `a recovery has stopped the control plane on ${host.name}`,
          evidence: [],
          fix: {
            advice: 'Unless it is still running, run it again. It resumes where it stopped.',
            commands: withHoldfast(facts, 'recover', '--yes'),
          },
        },
      ]
    if (own?.file.includes('holdfast-stopped') || (own && (!host.etcd?.hasLog || host.etcd.unmounted)))
      return []
    const fix = copy
      ? { advice: `Put ${copy.file} back.`, commands: restore(file, copy) }
      : regenerateFix(link)
    return [{ ...fault, id: 'manifest-missing', problem: `${link} on ${host.name} has no manifest`, fix }]
  })

export const podRules: Rule[] = [missingManifests, podFaults]
