import { posix } from 'node:path'
import { fatalError } from '../../agent/settings/log-tail.ts'
import type { Host } from '../../base/exec/host.ts'
import {
  type Answers,
  filesIn,
  linesOf,
  type Probes,
  printFiles,
  runProbes,
  textOf,
} from '../../base/exec/probes.ts'
import { containerdConfigFile, kubeletPaths } from '../../control-plane/kubeadm/host/paths.ts'
import { parseKubeletConfig } from '../../control-plane/kubeadm/manifests/kubelet-config.ts'
import { containerdIn } from '../../control-plane/kubeadm/preflight/runtime.ts'
import type { Kubelet, Listener, Runtime } from '../../core/diagnosis/facts.ts'
import { shellWord } from '../../core/diagnosis/finding.ts'
import { normalizePath } from '../../kube/kubeadm/paths.ts'
import { flagsOf } from '../../kube/kubeadm/static-pod.ts'
import { junkIn, tomlEntries } from './entries.ts'
import { isRestarting, journalLines, type Redact, unitLog } from './logs.ts'
import { masked, versionProbes } from './read-files.ts'
import { commandOf, filesOfUnit, propertiesIn, unitIn, unitProperties } from './units.ts'

/** The facts about kubelet and the container runtime. */

const runtimes = {
  containerd: '/run/containerd/containerd.sock',
  crio: '/run/crio/crio.sock',
  'cri-docker': '/run/cri-dockerd.sock',
}
const others = ['firewalld', 'ufw', 'keepalived', 'haproxy', 'nginx', 'holdfast-balancer', 'holdfast-gateway']

/** A proxy's URL may hold a password. */
const withoutProxies = `sed -E 's/(_proxy=)[^ "]*/\\1/Ig'`
const journal = (unit: string): string =>
  `journalctl --no-pager --quiet --boot --output=short-unix --lines=400 --unit=${unit}.service | tail -c 300000`

const services = ['kubelet', ...Object.keys(runtimes)]

export const serviceProbes: Probes = {
  units: `systemctl show --property=${unitProperties} ${[...services, ...services.map((name) => `${name}.socket`), ...others].join(' ')}`,
  ...Object.fromEntries(
    services.map((name) => [`unit ${name}`, `systemctl cat ${name} 2>/dev/null | ${withoutProxies}`]),
  ),
  environment: printFiles(
    `$(systemctl cat ${services.join(' ')} 2>/dev/null | sed -n 's/^ *EnvironmentFile=-\\?//p')`,
    withoutProxies,
  ),
  kubeletJournal: journal('kubelet'),
  jobs: 'systemctl list-jobs --no-legend --full',
  systemdJournal: `journalctl --no-pager --quiet --boot --output=cat --priority=warning --lines=200 _PID=1`,
}

/** What a unit's next start would run. */
export interface Start {
  unit: string
  command: string[]
  /** Undefined for a wrapper. */
  program: string | undefined
  flag(name: string): string | undefined
  /** The unit, its drop-ins and its environment files. */
  files: Map<string, string>
}

export function startOf(first: Answers, name: string): Start {
  const unit = textOf(first, `unit ${name}`)
  const environment = [...filesIn(first, 'environment')].flatMap(([path, { text }]): [string, string][] =>
    unit.includes(path) ? [[path, text]] : [],
  )
  const command = commandOf(unit, new Map(environment))
  return {
    unit,
    command,
    program: posix.basename(command[0] ?? '') === name ? command[0] : undefined,
    flag: (flag) => flagsOf({ args: command.slice(1) }).findLast((one) => one.name === flag)?.value,
    files: new Map([...filesOfUnit(`${unit}\n`), ...environment]),
  }
}

export function containerdOf(first: Answers): { program: string; configFile: string } | undefined {
  const { program, flag } = startOf(first, 'containerd')
  return program ? { program, configFile: flag('config') ?? flag('c') ?? containerdConfigFile } : undefined
}

/** The units that these require. */
const neededBy = (first: Answers): string[] =>
  [
    ...new Set(
      services
        .flatMap(
          (name) => textOf(first, `unit ${name}`).match(/(?<=^(Requires|Requisite|BindsTo)=).*/gm) ?? [],
        )
        .flatMap((names) => names.split(/\s+/)),
    ),
  ].filter((name) => /^\w[\w@:\\.-]*\.(service|mount|socket)$/.test(name))

/** kubelet rejects this while it validates its flags and configuration, before it touches anything. */
const invalidFlag = '--max-pods=-1'

/** The flag is repeated in case the last word expects a value. A wrapper script might ignore it, and start a kubelet. */
const dryRun = (program: string, words: readonly string[]): string =>
  `head -c 4 ${shellWord(program)} 2>/dev/null | grep -qa '^.ELF' && ${[program, ...words, invalidFlag, invalidFlag].map(shellWord).join(' ')}`

/** @param listsImages that is slow, and only needed for a pod that does not run */
export function serviceFollowUps(first: Answers, listsImages: boolean): Probes {
  const [{ program, command, flag }, containerd] = [startOf(first, 'kubelet'), containerdOf(first)]
  const [words, needed] = [command.slice(1), neededBy(first)]
  const askContainerd = (question: string): string | undefined =>
    containerd &&
    `head -c 4 ${shellWord(containerd.program)} | grep -qa '^.ELF' && ${shellWord(containerd.program)} ${question}`
  const [config, folder] = [flag('config'), flag('config-dir')]
  const units = propertiesIn(textOf(first, 'units'))
  const installed = Object.keys(runtimes).filter((name) => unitIn(units, name).state !== 'missing')
  const ctr = `ctr --connect-timeout=1s --namespace=k8s.io`
  return {
    ...versionProbes([program, containerd?.program].filter((path) => path !== undefined)),
    neededUnits:
      needed.length > 0 && `systemctl show --property=${unitProperties} ${needed.map(shellWord).join(' ')}`,
    kubeletDryRun: program && dryRun(program, words),
    kubeletConfig:
      config && printFiles(`${shellWord(config)} ${folder ? `${shellWord(folder)}/*.conf` : ''}`),
    ...Object.fromEntries(installed.map((name) => [`${name}Journal`, journal(name)])),
    containerdConfig: askContainerd(
      `--config=${shellWord(containerd?.configFile ?? '')} config dump 2>&1 | ${masked}`,
    ),
    containerdDefault: askContainerd('config default'),
    containerdFiles:
      containerd &&
      printFiles(
        `${shellWord(containerd.configFile)} ${shellWord(posix.dirname(containerd.configFile))}/conf.d/*.toml`,
        masked,
      ),
    containerdPlugins: containerd && `${ctr} plugins list --detailed`,
    crictl: !containerd && 'crictl --timeout=2s version',
    images: containerd && listsImages && `${ctr} images list --quiet`,
  }
}

/** Why kubelet has exited, apart from the error that the dry run causes. */
function dryRunError(output: string): string | undefined {
  const error = fatalError(output.split('\n'))
    .replace(/^(Error|command failed): /, '')
    .replace(/, path: &.*/, '')
    .replace(/(, )?invalid configuration: maxPods \(--max-pods\) -1 [\w ]+(, )?/i, ' ')
  // A later version may drop the flag.
  const isOwn = /^failed to validate kubelet configuration, error:\W*$|unknown flag: --max-pods$/i.test(error)
  return isOwn ? undefined : error || undefined
}

const maxRejectedFlags = 6

/** kubelet names only the first flag that it rejects, so this repeats the dry run without it. */
async function refusalsOf(host: Host, first: Answers, second: Answers, redact: Redact): Promise<string[]> {
  const { program = '', command } = startOf(first, 'kubelet')
  const refusals: string[] = []
  let [left, error] = [command.slice(1), dryRunError(redact(textOf(second, 'kubeletDryRun')))]
  while (error && refusals.length < maxRejectedFlags) {
    refusals.push(error.replace(/^failed to parse kubelet flag: /, ''))
    const flag = /unknown flag: (--[\w-]+)|invalid argument .* for "(?:-\w, )?(--[\w-]+)"/
      .exec(error)
      ?.slice(1)
      .find(Boolean)
    if (!flag) break
    left = left.filter(
      (word, at) => word.split('=')[0] !== flag && (left[at - 1] !== flag || word.startsWith('-')),
    )
    error = dryRunError(redact(textOf(await runProbes(host, { again: dryRun(program, left) }), 'again')))
  }
  return refusals
}

const jobsIn = (first: Answers, state: 'waiting' | 'running'): string[] =>
  linesOf(first, 'jobs').flatMap((line) => new RegExp(`(\\S+) +start +${state}`).exec(line)?.[1] ?? [])

const socketIn = (endpoint: string): string =>
  normalizePath(endpoint.replace(/^unix:\/\//, '')).replace(/^\/var\/run\//, '/run/')

interface Reading {
  host: Host
  first: Answers
  second: Answers
  redact: Redact
  nowSeconds: number
  listeners: readonly Listener[]
}

export async function readServices({ host, first, second, redact, nowSeconds, listeners }: Reading) {
  const [units, start] = [propertiesIn(textOf(first, 'units')), startOf(first, 'kubelet')]
  const configs = [...filesIn(second, 'kubeletConfig')].map(([file, { text }]) => ({
    file,
    ...parseKubeletConfig(text),
  }))
  const setIn = (field: string) =>
    configs.findLast((one) => field in one) as Record<string, unknown> | undefined
  /** Undefined without a readable configuration, because kubelet's default then tells nothing. */
  const setting = (flag: string, field: string, usual: string): string | undefined =>
    start.flag(flag) ?? (setIn('kind') && String(setIn(field)?.[field] ?? usual))
  const endpoint =
    setting('container-runtime-endpoint', 'containerRuntimeEndpoint', '') || runtimes.containerd
  const [socket, version] = [socketIn(endpoint), second.get(`version ${start.program}`)]
  const name = socket.includes('crio') ? 'crio' : socket.includes('docker') ? 'cri-docker' : 'containerd'
  const logOf = (unit: string, answers: Answers) => {
    const own = unitIn(units, unit)
    const lines = journalLines(textOf(answers, `${unit}Journal`), redact)
    const isCrashing =
      own.state === 'crashing' || (own.state !== 'stopped' && isRestarting(lines, nowSeconds))
    const damagedFile = [...startOf(first, unit).files].find(
      ([path, text]) => /\.(service|conf)$/.test(path) && junkIn(text),
    )?.[0]
    return {
      ...own,
      damagedFile,
      waitsFor: jobsIn(first, 'waiting').includes(`${unit}.service`) ? jobsIn(first, 'running') : undefined,
      whyStopped:
        own.state === 'stopped'
          ? linesOf(first, 'systemdJournal')
              .map(redact)
              .findLast((line) => line.includes(`${unit}.service`))
              ?.slice(0, 300)
          : undefined,
      state: isCrashing ? 'crashing' : own.state,
      ...unitLog(lines, isCrashing, nowSeconds),
    } as const
  }
  const kubelet: Kubelet = {
    ...logOf('kubelet', first),
    isListening: listeners.some(({ program }) => program === 'kubelet'),
    program: start.program,
    version: /^Kubernetes v(\d+\.\d+\.\d+)/.exec(version?.text ?? '')?.[1],
    // Without a configuration file, its defaults fail because of its unit.
    refusals: version?.ok
      ? (await refusalsOf(host, first, second, redact)).filter(
          (error) => start.flag('config') || /flag/.test(error),
        )
      : [],
    configFile: start.flag('config'),
    hasKubeconfigFlag: start.flag('kubeconfig') !== undefined,
    failSwapOn:
      setting('fail-swap-on', 'failSwapOn', 'true') === 'true' &&
      !/^ExecStartPre=.*swapoff/m.test(textOf(first, 'unit kubelet')),
    cgroupDriver: setting('cgroup-driver', 'cgroupDriver', 'cgroupfs'),
    // An in-tree cloud provider chooses the name.
    nodeName:
      (start.flag('cloud-provider') ?? 'external') === 'external' &&
      start.flag('kubeconfig') === kubeletPaths.kubeconfig &&
      !start.flag('hostname-override')?.includes('%')
        ? (start.flag('hostname-override') || textOf(first, 'hostname')).toLowerCase()
        : undefined,
  }
  const sockets = new Set(linesOf(first, 'sockets').map(socketIn))
  const served = tomlEntries(textOf(second, 'containerdConfig')).find(({ key }) =>
    /grpc\.address$/.test(key),
  )?.value
  const runtime: Runtime = {
    ...logOf(name, second),
    socket,
    sockets: [...new Set([socket, ...Object.values(runtimes), socketIn(served ?? '')])].filter((one) =>
      sockets.has(one),
    ),
    refusals: [],
    hasAnswered: second.get('crictl')?.ok,
    ...(name === 'containerd' && containerdFacts(first, second, redact)),
  }
  const otherUnits = others.map((one) => unitIn(units, one)).filter(({ state }) => state !== 'missing')
  const needed = propertiesIn(textOf(second, 'neededUnits'))
  const neededUnits = second.get('neededUnits')?.ok
    ? needed.map(({ Id: id = '' }) => unitIn(needed, id.replace(/\.service$/, '')))
    : []
  return { kubelet, runtime, otherUnits, neededUnits }
}

/** The CRI plugin repeats the error of a plugin that it requires, so this follows those to the first. */
export function criErrorIn(plugins: string): string | undefined {
  const all = plugins.split(/^(?=Type:)/m).map((block) => ({
    type: /^Type:\s*(\S+)/.exec(block)?.[1] ?? '',
    id: /^ID:\s*(\S+)/m.exec(block)?.[1],
    error: /^\s*Message:\s*(.*)/m.exec(block)?.[1],
  }))
  const own = all.filter(({ id, type }) => id === 'cri' || type.startsWith('io.containerd.cri.'))
  if (!own.some(({ id }) => id === 'cri')) return 'its CRI plugin is not loaded'
  const failed = own.find(({ error }) => error)
  const [first = failed] = all
    .filter(({ error }) => error && failed?.error?.includes(error))
    .sort((one, other) => (one.error?.length ?? 0) - (other.error?.length ?? 0))
  return first && `the plugin ${first.type}.${first.id} has failed: ${first.error}`
}

function containerdFacts(first: Answers, second: Answers, redact: Redact): Partial<Runtime> {
  const [dump, plugins] = [textOf(second, 'containerdConfig'), second.get('containerdPlugins')]
  const refusal = /^containerd: .*/m.exec(dump)?.[0]
  const { driver, tellsDriver, sandboxImage } = containerdIn(
    dump,
    textOf(second, `version ${containerdOf(first)?.program}`),
  )
  const criError = plugins?.ok ? criErrorIn(plugins.text) : undefined
  return {
    configFile: containerdOf(first)?.configFile,
    refusals: refusal ? [redact(refusal).slice(0, 400)] : [],
    hasAnswered: plugins?.ok,
    disablesCri: /^disabled_plugins.*cri/m.test(dump),
    tellsDriver,
    ...(dump.includes('.runtimes.') && { cgroupDriver: driver, sandboxImage }),
    criError: criError && redact(criError).slice(0, 500),
    images: second.get('images')?.ok
      ? linesOf(second, 'images').filter((one) => /\/(kube-[\w-]+|etcd|pause):/.test(one))
      : undefined,
  }
}
