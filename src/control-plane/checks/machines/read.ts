import { X509Certificate } from 'node:crypto'
import { posix } from 'node:path'
import { tryCall } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import {
  type Answers,
  filesIn,
  linesOf,
  type PrintedFile,
  printFiles,
  runProbes,
  runRequests,
  textOf,
} from '../../../base/exec/probes.ts'
import { masterManifests } from '../../../core/plan/host-node.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import { flagsOf, type Manifests } from '../../../kube/kubeadm/static-pod.ts'
import { controllerProbes, type Endpoint, endpointsOf, handshake, quoted } from './endpoints.ts'
import { filesInUse, kubeconfigsInUse, printPublicParts, publicPartsIn, type Setup } from './files.ts'

/** Certificates that are kept together: in a file, in a field of a kubeconfig, or in a process. */
export interface CertificateSource {
  /** A path, or the name of the server that presents them. */
  where: string
  isServed?: boolean
  /** Empty if none can be read. */
  certificates: X509Certificate[]
}

/** A process that reads the client certificate in its kubeconfig only when it starts. */
export interface KubeconfigUser {
  name: string
  file: string
  certificate: X509Certificate
  /** On the machine's clock. */
  startedMs: number
  changedMs: number
}

/** What a machine's files and processes show, and the API does not. */
export interface MachineFacts {
  name: string
  /** Its clock. */
  nowMs: number
  manifests: Manifests
  sources: CertificateSource[]
  kubeconfigUsers: KubeconfigUser[]
  /** The servers whose certificate could not be fetched. */
  silent: string[]
  /** The processes that a signal has stopped. */
  suspended: { name: string; cgroup: string }[]
  /** Each controller that has a manifest. `isHealthy` is undefined if it cannot be probed. */
  controllers: { name: string; isHealthy: boolean | undefined; ageMs: number }[]
}

const manifestOf = (name: string): string => inKubernetes(`manifests/${name}.yaml`)
const print = (paths: readonly string[]): string => printPublicParts(paths.map(quoted).join(' '))

/** Changes nothing, and needs no agent. @throws Error if the machine cannot be read */
export async function readMachine(
  host: Host,
  { name, address }: Record<'name' | 'address', string>,
  otherFiles?: readonly string[],
): Promise<MachineFacts> {
  const first = await runProbes(host, {
    clock: 'date +%s',
    openssl: 'command -v openssl',
    agent: 'systemctl is-active holdfast-agent',
    manifests: printFiles([...masterManifests, 'etcd-main'].map(manifestOf).join(' ')),
    kubelet: `tr '\\0' '\\n' 2>/dev/null </proc/$(systemctl show --property=MainPID --value kubelet)/cmdline`,
    // Process 1 shows that `ps` works.
    processes: `ps -ww -e -o pid= -o stat= -o etimes= -o comm= -o cgroup= | grep -E '^ *(1 |[0-9]+ +(T|[^ ]+ +[0-9]+ +kube))'`,
  })
  const nowMs = Number(textOf(required(first, 'clock', 'manifests', 'processes'), 'clock')) * 1000
  if (!first.get('processes')?.ok) throw new Error('it cannot list its processes; install procps')
  const processes = linesOf(first, 'processes').map(processIn)
  const printed = filesIn(first, 'manifests')
  const manifests: Manifests = Object.fromEntries(
    masterManifests.flatMap((one) =>
      printed.has(manifestOf(one)) ? [[one, printed.get(manifestOf(one))?.text]] : [],
    ),
  )
  // With seats, a second member for events shares this one's certificates.
  const member = printed.get(manifestOf('etcd-main'))
  if (member) manifests.etcd = member.text
  const setup: Setup = {
    manifests,
    otherFiles,
    kubeletFlags: flagsOf({ command: linesOf(first, 'kubelet') }),
  }
  const endpoints = endpointsOf(manifests, address, first.get('agent')?.ok ?? false)
  const probes = controllerProbes(manifests)
  const requests = { ...Object.fromEntries(endpoints.map((one) => [one.name, handshake(one)])), ...probes }
  const known = filesInUse(setup).map(({ path }) => path)
  const answers = await runRequests(host, { ...(first.get('openssl')?.ok && requests), files: print(known) })
  const files = await withNamedFiles(host, setup, known, filesOf(answers))
  // Every node has some, so this is a failure of the tools, and must not pass for missing files.
  if (files.size === 0) throw new Error('none of its certificate files can be read with `find` and `sed`')
  const served = endpoints.map((endpoint) => servedBy(endpoint, answers))
  return {
    name,
    nowMs,
    manifests,
    sources: [
      ...filesInUse(setup, files).flatMap(({ path, isRequired }) =>
        sourcesIn(path, files.get(path), isRequired),
      ),
      ...served.filter(({ certificates }) => certificates.length > 0),
    ],
    kubeconfigUsers: kubeconfigUsers(setup, files, processes, nowMs),
    silent: endpoints.flatMap(({ name: server, isOptional }, at) =>
      isOptional || served[at]?.certificates.length ? [] : server,
    ),
    suspended: processes.flatMap(({ state, command, cgroup }) =>
      state.startsWith('T') ? { name: command, cgroup } : [],
    ),
    controllers: Object.entries(probes).map(([controller, probe]) => ({
      name: controller,
      isHealthy:
        probe && first.get('openssl')?.ok
          ? /^HTTP\/1\.\d 200 /m.test(textOf(answers, controller))
          : undefined,
      ageMs: nowMs - 1000 * (printed.get(manifestOf(controller))?.changedSeconds ?? 0),
    })),
  }
}

function required(answers: Answers, ...names: string[]): Answers {
  const late = names.find((name) => !answers.has(name))
  if (late) throw new Error(`reading its ${late} timed out`)
  return answers
}

type Files = ReadonlyMap<string, PrintedFile>

const filesOf = (answers: Answers): Files => publicPartsIn(textOf(required(answers, 'files'), 'files'))

/** Kubeconfigs and kubelet's configuration name further files. */
async function withNamedFiles(
  host: Host,
  setup: Setup,
  known: readonly string[],
  files: Files,
): Promise<Files> {
  const further = filesInUse(setup, files).flatMap(({ path }) => (known.includes(path) ? [] : path))
  if (further.length === 0) return files
  return new Map([...files, ...filesOf(await runProbes(host, { files: print(further) }))])
}

interface Process {
  state: string
  ageSeconds: number
  /** The first 15 characters of its name. */
  command: string
  cgroup: string
}

function processIn(line: string): Process {
  const [, state = '', age, command = '', ...rest] = line.trim().split(/\s+/)
  return { state, ageSeconds: Number(age), command, cgroup: rest.join(' ') }
}

/** PEM may be indented, as in YAML. Pure. */
export const parseCertificates = (text: string): X509Certificate[] =>
  [...text.matchAll(/-----BEGIN CERTIFICATE-----([^-]+)-----END/g)].flatMap(
    ([, body = '']) =>
      tryCall(() => new X509Certificate(Buffer.from(body.replaceAll('\\n', ''), 'base64'))) ?? [],
  )

/** The certificates in each `FIELD-data` of a kubeconfig. Pure. */
export const embeddedIn = (text: string, field: string): X509Certificate[][] =>
  [...text.matchAll(new RegExp(`${field}-data"?: *"?([\\w+/=]+)`, 'g'))].map(([, data = '']) =>
    parseCertificates(Buffer.from(data, 'base64').toString()),
  )

function sourcesIn(path: string, file: PrintedFile | undefined, isRequired: boolean): CertificateSource[] {
  if (!file) return []
  const where = posix.normalize(path)
  const own = parseCertificates(file.text)
  return [
    ...(own.length > 0 || isRequired ? [{ where, certificates: own }] : []),
    ...embeddedIn(file.text, 'client-certificate').map((certificates) => ({ where, certificates })),
    ...embeddedIn(file.text, 'certificate-authority').map((certificates) => ({
      where: `the CA in ${where}`,
      certificates,
    })),
  ]
}

const servedBy = ({ name }: Endpoint, answers: Answers): CertificateSource => ({
  where: name,
  isServed: true,
  certificates: parseCertificates(textOf(answers, name)),
})

function kubeconfigUsers(
  setup: Setup,
  files: Files,
  processes: readonly Process[],
  nowMs: number,
): KubeconfigUser[] {
  return kubeconfigsInUse(setup).flatMap(({ name, file }) => {
    const { text = '', changedSeconds = 0 } = files.get(file) ?? {}
    const certificate = embeddedIn(text, 'client-certificate')[0]?.[0]
    // A pod may run another process with this name, so the youngest one counts.
    const seconds = processes.flatMap(({ command, ageSeconds }) =>
      command === name.slice(0, 15) ? ageSeconds : [],
    )
    if (!certificate || seconds.length === 0) return []
    return {
      name,
      file,
      certificate,
      startedMs: nowMs - 1000 * Math.min(...seconds),
      changedMs: 1000 * changedSeconds,
    }
  })
}
