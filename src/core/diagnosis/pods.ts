import { andList } from '../../spec/nearest.ts'
import { changedAgo, changeOf, isRecent } from './changes.ts'
import {
  changedSettings,
  clear,
  editFix,
  otherDataFolders,
  restartCost,
  revertFix,
  servedManifestFix,
} from './edits.ts'
import type { ExaminedHost, Pod } from './facts.ts'
import {
  ago,
  costs,
  type Fault,
  type Fix,
  moveAside,
  quoted,
  type Rule,
  restartKubelet,
  sudo,
  withHoldfast,
} from './finding.ts'
import { componentsOf, isAboutNodeName, podOf } from './links.ts'
import { type Component, fileAt, settingOf } from './settings.ts'
import { manifestsPath } from './usual.ts'
import { hasPresentVersion, isSafeRevert, tagOf } from './versions.ts'

/** Each component needs one valid manifest, and its images. */

function regenerateFix(component: Component): Fix {
  const cost =
    "Changes to the manifest that are not in kubeadm's configuration are lost, such as a flag for encryption."
  if (component === 'etcd' || component === 'kube-apiserver')
    return {
      advice: `Correct it, or restore it from a backup of /etc/kubernetes. Otherwise run \`kubeadm init phase ${component === 'etcd' ? 'etcd local' : 'control-plane apiserver'} --config FILE\` with the cluster's original configuration.`,
      commands: [],
      cost,
    }
  return {
    advice: 'Let kubeadm write it again, from the configuration in the cluster.',
    commands: [
      `${sudo('kubectl', '--kubeconfig=/etc/kubernetes/admin.conf', '--namespace=kube-system', 'get', 'configmap', 'kubeadm-config', '--output=jsonpath={.data.ClusterConfiguration}')} | ${sudo('kubeadm', 'init', 'phase', 'control-plane', component.replace('kube-', ''), '--config=/dev/stdin')}`,
    ],
    cost,
  }
}

/** A copy of what was last ready keeps its comments. Any other copy may lack later changes. */
function manifestFix(host: ExaminedHost, link: Component, file: string): Fix {
  const age = fileAt(host, `${host.etcd?.folder}/member/snap/db`)?.ageSeconds ?? Number.POSITIVE_INFINITY
  const newer = otherDataFolders(host).find(({ ageSeconds }) => link === 'etcd' && ageSeconds < age)
  if (newer)
    return {
      advice: `${newer.path} has newer data than ${host.etcd?.folder}. Find out which one the manifest named, and restore it with that directory.`,
      commands: [],
      cost: 'With the wrong directory, the cluster goes back in time.',
    }
  const copies = host.copies.filter((one) => one.name === link && hasPresentVersion(host, one))
  const served = copies.find(({ hasServed }) => hasServed)
  const written = served ? undefined : servedManifestFix(host, link, file)
  const copy = served ?? copies[0]
  if (written || !copy) return written ?? regenerateFix(link)
  return {
    advice: `Put ${copy.file} back. It is from ${ago(copy.ageSeconds)}${served ? ', and was the last to be ready' : ''}.`,
    commands: [...clear(host, file), sudo('cp', copy.file, file), restartKubelet],
    cost: `Any later change to the manifest is lost. ${restartCost(host, [link])}`,
  }
}

type PodFault = Omit<Fault, 'link' | 'when' | 'problem'> & { why: string; when?: Fault['when'] }
type PodRule = (pod: Pod & { component: Component }, host: ExaminedHost) => PodFault | undefined

const duplicate: PodRule = ({ file, duplicates }) =>
  duplicates.length === 0
    ? undefined
    : {
        id: 'manifest-copy',
        why: 'it has more than one manifest',
        evidence: [
          `The kubelet reads every file in its directory, so ${andList(duplicates)} can hide ${file}.`,
        ],
        fix: {
          advice: 'Move the copy out.',
          commands: [...duplicates.map(moveAside), restartKubelet],
          cost: costs.controlPlane,
        },
      }

const invalid: PodRule = (pod, host) => {
  const { manifestError, component, file } = pod
  if (
    manifestError === undefined ||
    (isAboutNodeName(pod, host.kubelet) && host.kubelet.nodeName !== host.name)
  )
    return undefined
  const changed = changedSettings(host, component)
  return {
    id: 'manifest-invalid',
    path: file,
    why: `its manifest ${file} is invalid`,
    evidence: [
      ...changedAgo(host, file),
      `The error is: ${manifestError}`,
      ...changed.slice(0, 3).map(changeOf),
    ],
    fix: manifestFix(host, component, file),
  }
}

function pullFix({ runtime, paths, settings }: ExaminedHost, image: string): Fix {
  const hostsFolder = settings.find(
    ({ consumer, key, value }) => consumer === 'runtime' && key.endsWith('registry.config_path') && value,
  )
  const hasCrictl = paths.some(({ path, type }) => path.endsWith('/crictl') && type === 'file')
  const folders =
    hostsFolder?.value
      ?.split(':')
      .slice(0, 1)
      .map((path) => `--hosts-dir=${path}`) ?? []
  return {
    advice: 'Check its name, and pull or import it.',
    commands: [
      hasCrictl || runtime.name !== 'containerd'
        ? sudo('crictl', `--runtime-endpoint=unix://${runtime.socket}`, 'pull', image)
        : sudo('ctr', '--namespace=k8s.io', 'images', 'pull', ...folders, image),
      restartKubelet,
    ],
    cost: costs.services,
  }
}

/** A runtime with a new directory has none of its images. */
function withoutImages(host: ExaminedHost): PodFault | undefined {
  const root = settingOf(host, 'runtime', 'root')
  const to = root?.earlier?.value ?? root?.usual?.value
  if (!root || !to || host.runtime.images?.length !== 0 || !isRecent(host, root.file)) return undefined
  const fix = editFix(
    host,
    [{ setting: root, to }],
    `, or copy ${to} to ${root.value} with containerd stopped`,
  )
  const why = `containerd has no images in ${root.value}, its root in ${root.file}`
  return fix && { id: 'image-missing', when: 'now', why, evidence: changedAgo(host, root.file), fix }
}

const missingImage: PodRule = ({ startError = '', image, isRunning, component, file }, host) => {
  const { images, sandboxImage = '' } = host.runtime
  const isSandbox = /sandbox image|SandboxError.*(pull|get) image/i.test(startError)
  const wanted = isSandbox ? sandboxImage : image
  if (isRunning || !(isSandbox || /Image(Pull|NeverPull|Name)/.test(startError)) || images?.includes(wanted))
    return undefined
  const setting = isSandbox
    ? host.settings.find(({ key, value }) => /sandbox(_image)?$/.test(key) && value === wanted)
    : settingOf(host, component, 'image')
  // Any pause image will do. Otherwise only the same version is safe, or for a controller the apiserver's.
  const usable = images?.find((one) =>
    isSandbox
      ? one.includes('/pause:')
      : one.includes(`/${component}:`) &&
        (tagOf(one) === tagOf(image) ||
          (component !== 'etcd' && tagOf(one) === tagOf(podOf(host, 'kube-apiserver')?.image ?? ''))),
  )
  const changed = setting?.earlier && !isSandbox ? changedSettings(host, component) : []
  const fix =
    (isSafeRevert(host, changed) && revertFix(host, changed)) ||
    (usable && setting && editFix(host, [{ setting, to: usable }], ', which the host has')) ||
    (usable && isSandbox
      ? {
          advice: `Use ${usable}, which the host has.`,
          commands: [sudo('ctr', '--namespace=k8s.io', 'images', 'tag', usable, wanted), restartKubelet],
          cost: costs.services,
        }
      : pullFix(host, wanted))
  return (
    withoutImages(host) ?? {
      id: 'image-missing',
      when: 'now',
      path: wanted,
      why: `the ${isSandbox ? 'sandbox ' : ''}image ${wanted} is missing`,
      evidence: [
        ...(images?.length === 0
          ? [
              'containerd has no image of the control plane at all, as after the loss of its meta.db or its content.',
            ]
          : []),
        ...changedAgo(host, setting?.file ?? file),
        ...quoted('The kubelet', startError),
      ],
      fix,
    }
  )
}

const podFaults: Rule = (host) =>
  componentsOf(host).flatMap((component) => {
    const pod = podOf(host, component)
    return [duplicate, invalid, missingImage]
      .flatMap((rule) => (pod && rule({ ...pod, component }, host)) ?? [])
      .map(({ why, when = 'start', ...rest }): Fault => {
        const link = /sandbox image|no images/.test(why) ? 'sandbox' : component
        return {
          ...rest,
          link,
          when,
          problem: `${link === 'sandbox' ? 'pods' : link} on ${host.name} cannot start: ${why}`,
        }
      })
  })

/** Holdfast itself moves manifests to these places. */
const ownPlaces = /holdfast-(stopped|recovery)\/|etcd-without-data/

const missingManifests: Rule = (host, facts) =>
  componentsOf(host).flatMap((link): Fault[] => {
    if (podOf(host, link) || host.isMachine) return []
    const file = `${manifestsPath}/${link}.yaml`
    const own = host.copies.find((copy) => copy.name === link && ownPlaces.test(copy.file))
    const evidence = [
      `${file} ${({ file: 'declares another pod', directory: 'is a directory' })[fileAt(host, file)?.type as string] ?? 'is missing'}.`,
    ]
    const fault = { link, when: 'now' as const, evidence }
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
            cost: 'It loses no more than the recovery that was started.',
          },
        },
      ]
    if (own?.file.includes('holdfast-stopped') || (own && (!host.etcd?.hasLog || host.etcd.unmounted)))
      return []
    const fix = manifestFix(own ? { ...host, copies: [{ ...own, hasServed: true }] } : host, link, file)
    return [{ ...fault, id: 'manifest-missing', problem: `${link} on ${host.name} has no manifest`, fix }]
  })

export const podRules: Rule[] = [missingManifests, podFaults]
