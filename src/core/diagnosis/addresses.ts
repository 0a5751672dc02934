import { changedAgo, changeOf } from './changes.ts'
import { hostOf } from './credentials.ts'
import { editFix, restartCost, restarts, revertFix } from './edits.ts'
import type { ExaminedHost, Listener } from './facts.ts'
import {
  append,
  costs,
  type Fault,
  type Fix,
  nameOf,
  printLines,
  quoted,
  type Rule,
  restartKubelet,
  sudo,
} from './finding.ts'
import { componentsOf, isBroken, ownErrorOf, podOf } from './links.ts'
import { isComponent, type Link, placeOf, type Setting, settingOf } from './settings.ts'

/** A link must be able to listen where its settings say, and its clients must look for it there. */

const portIn = (url: string | null | undefined): number => Number(/:(\d+)(?:$|[,/])/.exec(url ?? '')?.[1])

/** The side that has changed goes back. Otherwise this one follows the other. */
function agreement(
  host: ExaminedHost,
  sides: readonly (Setting | undefined)[],
  to: string | undefined,
): Pick<Fault, 'evidence' | 'fix'> {
  const all = sides.filter((one) => one !== undefined)
  const changed = all.filter(({ earlier }) => earlier)
  const [setting] = all
  return {
    evidence: [...all.map((one) => `See ${placeOf(one)}.`), ...changed.map(changeOf)],
    fix: revertFix(host, changed) ??
      (setting && editFix(host, [{ setting, to }])) ?? {
        advice: 'Correct it, and restart the kubelet.',
        commands: [],
        cost: restartCost(
          host,
          all.map(({ consumer }) => consumer),
        ),
      },
  }
}

const isListenAddress = ({ key }: Setting): boolean =>
  /^(--bind-address|--listen-\w+-urls|(--)?address|healthzBindAddress|.*stream_server_address)$/.test(key)

const lacks = ({ addresses }: ExaminedHost, address = ''): boolean =>
  /^(?!127\.|0\.0\.0\.0)[\d.]+$/.test(address) && addresses.length > 0 && !addresses.includes(address)

/** If the host has lost the address of its etcd member, that is the cause. */
const listenAddresses: Rule = (host) =>
  host.settings.filter(isListenAddress).flatMap((setting): Fault[] => {
    const value = setting.value ?? ''
    const address = value
      .split(',')
      .map((one) => hostOf(one) ?? one)
      .find((one) => lacks(host, one))
    if (!address || (address === host.etcd?.address && !setting.earlier)) return []
    const own = host.apiserver?.advertiseAddress
    return [
      {
        id: 'address-missing',
        link: setting.consumer,
        when: 'start',
        problem: `${nameOf(host, setting.consumer)} on ${host.name} cannot start: ${setting.key} has ${address}, which the host lacks`,
        ...agreement(host, [setting], own && !lacks(host, own) ? value.replaceAll(address, own) : undefined),
      },
    ]
  })

function evictionOf({ program, pid, port, unit, ownsUnit }: Listener): Fix {
  if (program === 'docker-proxy')
    return {
      advice: `Stop the Docker container that publishes port ${port}, and give it another port.`,
      commands: [
        `${sudo('docker', 'ps', '--quiet', `--filter=publish=${port}`)} | ${sudo('xargs', 'docker', 'stop')}`,
        restartKubelet,
      ],
      cost: 'That container stops. The others keep running.',
    }
  const stop = unit && ownsUnit ? sudo('systemctl', 'disable', '--now', unit) : sudo('kill', String(pid))
  const name = unit && ownsUnit ? unit : program
  return {
    advice: `Stop ${name}, or give it another port.${unit && !ownsUnit ? ` It runs within ${unit}, which may start it again.` : ''}`,
    commands: [stop, restartKubelet],
    cost: `${name} stops, with whatever it serves.`,
  }
}

/** A pod outlives a change of its manifest if the kubelet restarts while the API is down. */
function ofFormerPod(host: ExaminedHost, link: Link, { program, unit }: Listener): Fix | undefined {
  const pod = isComponent(link) ? podOf(host, link) : undefined
  if (!pod || unit || program !== link.slice(0, 15)) return undefined
  // These also give a second pod, and have their own fixes.
  if (pod.duplicates.length > 0 || (host.kubelet.nodeName ?? host.name) !== host.name) return undefined
  return {
    advice: `Stop the ${link} that an earlier version of ${pod.file} started.`,
    commands: restarts(host, [link]),
    cost: restartCost(host, [link]),
  }
}

/** If one of these has the port, the setting is at fault. */
const isEssential = ({ program, unit }: Listener): boolean =>
  /^(sshd|systemd.*|kube.*|containerd|crio|dockerd|etcd)$/.test(program) && unit !== 'etcd.service'

const portsInUse: Rule = (host) =>
  (['runtime', 'kubelet', ...componentsOf(host)] as Link[]).flatMap((link): Fault[] => {
    const error = isBroken(host, link) ? ownErrorOf(host, link) : ''
    const port = /:(\d+): bind: address already in use/.exec(error)?.[1]
    const holder = host.listeners.find((one) => String(one.port) === port)
    const taking = host.settings.filter(
      ({ value, earlier }) => earlier && new RegExp(`(^|:)${port}($|,)`).test(value ?? ''),
    )
    const fix =
      revertFix(host, taking) ??
      (holder && (isEssential(holder) ? ofFormerPod(host, link, holder) : evictionOf(holder)))
    if (!port || !holder || !fix) return []
    const who = nameOf(host, link)
    return [
      {
        id: 'port-in-use',
        link,
        when: 'now',
        problem: `${who} on ${host.name} cannot start: ${holder.program} has its port ${port}`,
        evidence: [
          `${holder.program} (PID ${holder.pid}${holder.unit ? `, in ${holder.unit}` : ''}) listens there.`,
          ...taking.map(changeOf),
          ...quoted('It', error),
        ],
        fix,
      },
    ]
  })

const etcdServers: Rule = (host): Fault | undefined => {
  const [servers, listens] = [
    settingOf(host, 'kube-apiserver', '--etcd-servers'),
    settingOf(host, 'etcd', '--listen-client-urls'),
  ]
  const [given, ...more] = host.apiserver?.etcdServers ?? []
  const served = host.etcd?.clientUrls ?? []
  const address = hostOf(given) ?? ''
  if (
    !given ||
    more.length > 0 ||
    served.length === 0 ||
    !(host.addresses.includes(address) || servers?.earlier)
  )
    return undefined
  const isServed = served.some(
    (url) =>
      url.startsWith('https') === given.startsWith('https') &&
      portIn(url) === portIn(given) &&
      (host.addresses.includes(address) || address === 'localhost') &&
      [address.replace('localhost', '127.0.0.1'), '0.0.0.0', '::', 'localhost'].includes(hostOf(url) ?? ''),
  )
  if (isServed) return undefined
  const { evidence, fix } = agreement(host, [servers, listens], served[0])
  return {
    id: 'etcd-servers',
    link: 'kube-apiserver',
    when: 'start',
    problem: `kube-apiserver on ${host.name} cannot start: it looks for etcd at ${given}`,
    evidence: [`etcd listens at ${served[0]}.`, ...evidence],
    fix,
  }
}

/** A pod in the host's network looks a name up in /etc/hosts, and then in DNS. */
const names: Rule = (host) =>
  host.settings.flatMap((setting): Fault[] => {
    const all = setting.key.startsWith('--') ? (setting.value?.split(',').map(hostOf) ?? []) : []
    const [name] = all
    if (!name || !all.every((one) => one && host.unresolved?.includes(one))) return []
    const address =
      name === 'localhost'
        ? '127.0.0.1'
        : [host.name, host.hostname].includes(name) && host.apiserver?.advertiseAddress
    return [
      {
        id: 'name-unresolved',
        link: setting.consumer,
        when: 'start',
        path: name,
        problem: `${setting.consumer} on ${host.name} cannot work: it cannot resolve ${name}`,
        evidence: [
          `${placeOf(setting)} names it, but neither /etc/hosts nor DNS has it.`,
          ...changedAgo(host, '/etc/hosts'),
        ],
        fix: {
          advice: 'Add it to /etc/hosts or to DNS.',
          commands: address
            ? [
                append('/etc/hosts', printLines([`${address} ${name}`])),
                ...restarts(host, [setting.consumer]),
              ]
            : [],
          cost: restartCost(host, [setting.consumer]),
        },
      },
    ]
  })

/** The kubelet kills a container whose probe cannot succeed, after minutes in which it works. */
const probes: Rule = (host) =>
  componentsOf(host).flatMap((link): Fault[] => {
    const own = (key: string): Setting | undefined => settingOf(host, link, key)
    const listens =
      link === 'etcd' ? ['--listen-metrics-urls', '--listen-client-urls'].map(own) : [own('--secure-port')]
    const ports = [
      podOf(host, link)?.port,
      ...listens.flatMap((one) => one?.value?.split(',').map(portIn) ?? []),
    ]
    const fault = (why: string, sides: (Setting | undefined)[], to?: string): Fault => ({
      id: 'bad-probe',
      link,
      when: 'now',
      problem: `the kubelet on ${host.name} keeps killing ${link}: ${why}`,
      ...agreement(host, sides, to),
    })
    return ['livenessProbe', 'startupProbe']
      .flatMap((probe): Fault[] => {
        const given = own(`${probe}.httpGet.port`)
        const port = own(`ports.${given?.value}.containerPort`) ?? given
        const [address, anonymous] = [own(`${probe}.httpGet.host`), own('--anonymous-auth')]
        if (!port?.value) return []
        if (!ports.includes(Number(port.value))) {
          const to = link === 'etcd' ? portIn(listens[0]?.value) : podOf(host, link)?.port
          return [
            fault(
              `its ${probe} asks port ${port.value}, where it does not listen`,
              [port, ...listens],
              to ? String(to) : undefined,
            ),
          ]
        }
        if (address?.earlier && lacks(host, address.value ?? ''))
          return [fault(`its ${probe} asks ${address.value}`, [address])]
        if (link !== 'kube-apiserver' || anonymous?.value !== 'false') return []
        if (
          host.settings.some(
            (one) => one.consumer === link && one.key.startsWith(`${probe}.httpGet.httpHeaders`),
          )
        )
          return []
        const found = fault(`with --anonymous-auth=false, it rejects its ${probe}`, [anonymous], 'true')
        return [
          {
            ...found,
            fix: {
              ...found.fix,
              cost: `Anonymous clients can read what RBAC allows them: by default its version and health. ${costs.controlPlane}`,
            },
          },
        ]
      })
      .slice(0, 1)
  })

/** The kubelet and the runtime each name the socket. */
const runtimeSocket: Rule = (host): Fault | undefined => {
  const { socket, sockets, state, name } = host.runtime
  const [other] = sockets
  if (sockets.includes(socket) || (state !== 'missing' && state !== 'running') || !other) return undefined
  const wanted =
    settingOf(host, 'kubelet', '--container-runtime-endpoint') ??
    settingOf(host, 'kubelet', 'containerRuntimeEndpoint')
  const served = host.settings.find(({ key }) => key.endsWith('grpc.address'))
  const isMoved = served?.usual?.value === socket
  const { evidence, fix } = agreement(
    host,
    isMoved ? [served, wanted] : [wanted, served?.line ? served : undefined],
    isMoved ? socket : `unix://${other}`,
  )
  return {
    id: 'runtime-socket',
    link: state === 'missing' ? 'runtime' : 'kubelet',
    when: 'start',
    problem: `the kubelet on ${host.name} finds no container runtime at ${socket}`,
    evidence: [`${state === 'missing' ? 'A runtime' : name} listens at ${other}.`, ...evidence],
    fix,
  }
}

export const addressRules: Rule[] = [runtimeSocket, listenAddresses, portsInUse, names, etcdServers, probes]
