import { andList } from '../../spec/nearest.ts'
import { changedAgo, isRecent } from './changes.ts'
import { clear, restartCost, restarts } from './edits.ts'
import type { ExaminedHost } from './facts.ts'
import { append, costs, edit, type Fault, moveAside, printLines, sudo } from './finding.ts'
import { fileAt, folderOf, type Link, newestFirst, settingOf } from './settings.ts'
import { trace } from './trace.ts'

/** Errors about something that no setting names: a link's own state, the kernel, or a file that is not there. */

export type Cause = Pick<Fault, 'id' | 'fix' | 'evidence' | 'path'> & { why: string }

/** containerd runs without a file, with defaults that a node may not work with. */
function withoutConfig(host: ExaminedHost, why: string): Cause {
  const file = host.runtime.configFile ?? ''
  const [copy] = host.paths
    .filter(({ copyOf, sizeBytes }) => copyOf === file && sizeBytes)
    .toSorted(newestFirst)
  const aside = fileAt(host, file)?.sizeBytes ? clear(host, file) : []
  const commands = [...aside, ...(copy ? [sudo('cp', '-p', copy.path, file)] : [])]
  return {
    id: 'runtime-config',
    why,
    evidence: changedAgo(host, file),
    fix: {
      advice: copy
        ? `Use ${copy.path}.`
        : `Copy it from another node or a backup.${aside.length > 0 ? ' Until then, run with the defaults.' : ''}`,
      commands: commands.length > 0 ? [...commands, ...restarts(host, ['runtime'])] : [],
      cost: `Settings that only that file had, such as registry mirrors, are lost. ${restartCost(host, ['runtime'])}`,
    },
  }
}

function ofLostConfig(host: ExaminedHost, link: Link): Cause | undefined {
  const file = fileAt(host, host.runtime.configFile)
  if (!file || (file.type === 'file' && file.sizeBytes) || (link !== 'sandbox' && link !== 'runtime'))
    return undefined
  const isMissing = file.type === 'missing'
  return isRecent(host, isMissing ? folderOf(file.path) : file.path)
    ? withoutConfig(
        host,
        `${file.path} has ${isMissing ? 'been removed' : file.type === 'file' ? 'become empty' : 'become a directory'}, so containerd lacks its settings`,
      )
    : undefined
}

/** A parser that names a line of its file. containerd 2 and 1.x. */
function ofLine(host: ExaminedHost, link: Link, error: string): Cause | undefined {
  const [line] = /\brow (\d+)|\((\d+), \d+\)/.exec(error)?.slice(1).filter(Boolean) ?? []
  const file = host.runtime.configFile
  if (link !== 'runtime' || !line || !file) return undefined
  if (!host.settings.some((one) => one.file === file && one.line))
    return withoutConfig(host, `${file} is not TOML`)
  return {
    id: 'runtime-config',
    why: `line ${line} of ${file} is invalid`,
    evidence: changedAgo(host, file),
    fix: {
      advice: 'Correct the line, or comment it out.',
      commands: [...edit(file, `${line}s/^#*/#/`), ...restarts(host, [link])],
      cost: `Whatever the line is meant to do does not apply. ${restartCost(host, [link])}`,
    },
  }
}

/** The kubelet and containerd rebuild these from the pods that they find. */
function ofState(host: ExaminedHost, link: Link, error: string): Cause | undefined {
  const root = settingOf(host, 'kubelet', '--root-dir')?.path ?? '/var/lib/kubelet'
  const isState = (path: string): boolean => path.startsWith(`${root}/`) && /_(state|checkpoint)$/.test(path)
  const file = host.paths.find(
    ({ path, type }) => type !== 'missing' && isState(path) && error.includes(path.replace(/.*\//, '')),
  )
  return (
    file && {
      id: 'state-unusable',
      path: file.path,
      why: `it cannot use its checkpoint ${file.path}`,
      evidence: [],
      fix: {
        advice: 'Move it aside. The kubelet writes a new one.',
        commands: [moveAside(file.path), ...restarts(host, [link])],
        cost: 'Pods that have their own CPUs, memory or devices may have to be restarted to get them again.',
      },
    }
  )
}

const ctr = 'ctr --namespace=k8s.io'

/**
 * containerd unpacks an image again once it has forgotten its layers. It refuses to remove a container that runs, or
 * a layer with another on top of it, so this takes a pass for each level.
 */
const forgetLayers = (snapshotter: string): string[] => {
  const snapshots = `${ctr} snapshots --snapshotter=${snapshotter}`
  const removeUnused = `${snapshots} list | awk '$NF == "Committed" { print $1 }' | xargs -r -n1 ${snapshots} remove`
  return [
    sudo(
      'sh',
      '-c',
      `${ctr} containers list --quiet | xargs -r -n1 ${ctr} containers delete 2>/dev/null; true`,
    ),
    sudo('sh', '-c', `for pass in $(seq 8); do ${removeUnused} 2>/dev/null; done; true`),
  ]
}

/** A program that cannot run may also be for another CPU, but not if its image has been ready here. */
function ofLayers(host: ExaminedHost, link: Link, error: string): Cause | undefined {
  const [, folder] = /(\/\S*\.snapshotter\.v1\.\w+\/snapshots)\/\S*: no such file/.exec(error) ?? []
  const [, program] = /\bexec (\/\S+): (exec format|input\/output) error/.exec(error) ?? []
  const image = settingOf(host, link, 'image')?.value
  const hasServed = host.history?.served.some((one) => one.image === image)
  if (host.runtime.name !== 'containerd' || !(folder || (program && hasServed))) return undefined
  const snapshotter = host.settings.find(({ key }) => key.endsWith('.snapshotter'))?.value || 'overlayfs'
  const cause = {
    id: 'runtime-data',
    why: folder
      ? `unpacked layers in ${folder} are missing, but containerd still lists them`
      : `${program} is damaged in the unpacked layers of ${image}, which has run here before`,
    evidence: [],
  }
  // The layers are then the only copy, and the kubelet does not pull an image that containerd still lists.
  if (host.settings.some(({ key, value }) => key.endsWith('.discard_unpacked_layers') && value === 'true'))
    return {
      ...cause,
      fix: {
        advice: `With discard_unpacked_layers, containerd cannot unpack an image again. Remove ${folder ? 'each affected image' : image} and its containers with crictl, and then pull or import it.`,
        commands: [],
        cost: 'An image that you can neither pull nor import is lost.',
      },
    }
  return {
    ...cause,
    fix: {
      advice: 'Remove the layers that no running container uses, so that containerd unpacks them again.',
      commands: [
        sudo('systemctl', 'stop', 'kubelet'),
        ...(folder ? [sudo('mkdir', '-p', '-m', '700', folder)] : []),
        ...forgetLayers(snapshotter),
        ...restarts(host, ['runtime']),
      ],
      cost: 'Containers that have exited are deleted, and running ones keep running. An image that was pulled with discard_unpacked_layers must be removed and pulled again.',
    },
  }
}

/** What an error demands of the kernel. */
function ofKernel(host: ExaminedHost, link: Link, error: string): Cause | undefined {
  const stated = [...error.matchAll(/kernel flag: ([\w/]+), expected value: (\d+)/g)].map(
    ([, name = '', value]) => `${name.replaceAll('/', '.')}=${value}`,
  )
  const wanted = /inotify.*(too many open files|no space left)/i.test(error)
    ? ['fs.inotify.max_user_instances=8192', 'fs.inotify.max_user_watches=1048576']
    : stated
  if (
    wanted.length === 0 ||
    trace(host, link, error).suspects.some(({ earlier, key }) => earlier || key === 'LimitNOFILE')
  )
    return undefined
  const file = '/etc/sysctl.d/99-kubelet-fix.conf'
  return {
    id: 'kernel-setting',
    why: `it needs other values for ${andList(wanted.map((one) => one.replace(/=.*/, '')))}`,
    evidence: [],
    fix: {
      advice: 'Set them, now and for each boot.',
      commands: [append(file, printLines(wanted)), sudo('sysctl', '-p', file), ...restarts(host, [link])],
      cost: `They apply to the whole host. ${restartCost(host, [link])}`,
    },
  }
}

function ofCgroups(host: ExaminedHost, link: Link, error: string): Cause | undefined {
  const file = host.kubelet.configFile
  if (link !== 'kubelet' || !/cgroup v1/.test(error) || !file) return undefined
  return {
    id: 'kubelet-config',
    why: `the host has cgroup v1, and failCgroupV1 in ${file} is not false`,
    evidence: [],
    fix: {
      advice: 'Allow cgroup v1 for now, and later boot the host with systemd.unified_cgroup_hierarchy=1.',
      commands: [...edit(file, '$a failCgroupV1: false', '/^failCgroupV1:/d'), ...restarts(host, [link])],
      cost: costs.services,
    },
  }
}

export const knownErrors = [ofLine, ofState, ofLayers, ofCgroups, ofKernel, ofLostConfig]
