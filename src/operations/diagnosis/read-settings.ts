import { posix } from 'node:path'
import type { Host } from '../../base/exec/host.ts'
import { type Answers, filesIn, textOf } from '../../base/exec/probes.ts'
import { kubeletPaths } from '../../control-plane/kubeadm/host/paths.ts'
import { isComponent, type Kind, type Link, realPath, type Setting } from '../../core/diagnosis/settings.ts'
import { manifestsPath } from '../../core/diagnosis/usual.ts'
import { masterManifests } from '../../core/plan/host-node.ts'
import {
  type Entry,
  kubeconfigEntries,
  type Parser,
  podEntries,
  tomlEntries,
  unitEntries,
  yamlEntries,
} from './entries.ts'
import { type Examined, examineFiles, type Wanted } from './read-files.ts'
import type { Manifest } from './read-pods.ts'
import { containerdOf, type Start, startOf } from './read-services.ts'
import { builtIn, type Source, settingIn, settingsIn } from './settings.ts'
import { valuesOf } from './units.ts'

/** Collects what the next start of each link would read, with its defaults, and follows files that name files. */

export interface Configuration {
  sources: Source[]
  settings: Setting[]
  files: Examined[]
}

interface Part {
  sources: Source[]
  settings: Setting[]
}

const sourceOf = (consumer: Link, file: string, text: string, parse: Parser): Source => ({
  consumer,
  file,
  parse,
  entries: parse(text),
})

/** A later file overrides the command, and a variable may be set that nothing uses. */
function unitPart(consumer: Link, { unit, files, command: [program, ...words] }: Start): Part {
  const sources = [...files].map(([file, text]) => sourceOf(consumer, file, text, unitEntries))
  const all = sources.flatMap(settingsIn)
  const start = all.findLast(({ key }) => key === 'ExecStart')
  const isUsed = ({ key, value }: Setting): boolean =>
    words.includes(`${key}=${value}`) ||
    words.includes(key) ||
    words.includes(key.slice(1)) ||
    words.includes(`${key.slice(1)}=${value}`)
  const settings = all.flatMap((one): Setting[] => {
    if (one.key === 'ExecStart')
      return one === start ? [{ ...one, path: program?.startsWith('/') ? program : undefined }] : []
    const isReset =
      /^(ExecStartPre|EnvironmentFile)$/.test(one.key) &&
      !valuesOf(unit, one.key).some((value) => value.includes(one.value ?? ''))
    if (!one.key.startsWith('--')) return isReset ? [] : [one]
    // TOML is for containerd to judge.
    const isToml = consumer === 'runtime' && one.key === '--config'
    return isUsed(one) && all.findLast((other) => other.key === one.key && isUsed(other)) === one
      ? [{ ...one, kind: isToml ? 'file' : one.kind }]
      : []
  })
  return { sources, settings }
}

/** The fields that a flag overrides, with the kubelet's defaults. */
const kubeletDefaults: [field: string, flag: string, value: string | null][] = [
  ['resolvConf', '--resolv-conf', '/etc/resolv.conf'],
  ['staticPodPath', '--pod-manifest-path', null],
  ['podLogsDir', '', '/var/log/pods'],
  ['containerRuntimeEndpoint', '--container-runtime-endpoint', 'unix:///run/containerd/containerd.sock'],
]

function kubeletPart(first: Answers, second: Answers): Part {
  const start = startOf(first, 'kubelet')
  const unit = unitPart('kubelet', start)
  const configs = [...filesIn(second, 'kubeletConfig')].map(([file, { text }]) =>
    sourceOf('kubelet', file, text, yamlEntries),
  )
  const [main] = configs.filter(({ entries }) => entries.some(({ key }) => key === 'kind'))
  const hasFlag = (name: string): boolean =>
    unit.settings.some(({ key }) => key.replaceAll('-', '') === name.replaceAll('-', '').toLowerCase())
  const isOverridden = (key: string): boolean =>
    hasFlag(key === 'authentication.x509.clientCAFile' ? 'clientCAFile' : key) ||
    kubeletDefaults.some(([field, flag]) => field === key && hasFlag(flag))
  const given = configs
    .flatMap(settingsIn)
    .filter((one, _, all) => all.findLast(({ key }) => key === one.key) === one)
  const defaults = kubeletDefaults.flatMap(([key, , value]) =>
    main && !given.some((one) => one.key === key) ? settingIn(main, { key, value, syntax: 'yaml' }) : [],
  )
  const root = start.flag('root-dir') ?? '/var/lib/kubelet'
  const pki = start.flag('cert-dir') ?? '/var/lib/kubelet/pki'
  const hasOwnCertificate =
    given.some(
      ({ key, value }) => key === 'tlsCertFile' || (key === 'serverTLSBootstrap' && value === 'true'),
    ) || hasFlag('tlsCertFile')
  const builtIns: [string, string, Kind][] = [
    ["the kubelet's directory", root, 'workspace'],
    ["the kubelet's directory for pods", `${root}/pods`, 'workspace'],
    ["the kubelet's directory for plugins", `${root}/plugins_registry`, 'workspace'],
    ["the kubelet's directory for certificates", pki, 'workspace'],
    ['the hosts file of pods in the host network', '/etc/hosts', 'file'],
  ]
  const selfSigned = [
    builtIn('kubelet', "the kubelet's own tls-cert-file", `${pki}/kubelet.crt`, 'certificate'),
    builtIn('kubelet', "the kubelet's own tls-key-file", `${pki}/kubelet.key`, 'key'),
  ]
  return {
    sources: [...unit.sources, ...configs],
    settings: [
      ...unit.settings,
      ...[...given, ...defaults].filter(({ key }) => !isOverridden(key)),
      ...(start.program
        ? [...builtIns.map((one) => builtIn('kubelet', ...one)), ...(hasOwnCertificate ? [] : selfSigned)]
        : []),
    ],
  }
}

const systemdPath = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'

/** Its tables have other names in each version of the file. */
const tailOf = (key: string): string =>
  key
    .replace(/^plugins\.io\.containerd\.(grpc\.v1\.cri|cri\.v1\.\w+)\.(containerd\.)?/, 'cri.')
    .replace('sandbox_image', 'pinned_images.sandbox')
    .replace(/^plugins\.io\.containerd\.server\.v1\./, '')

function runtimePart(first: Answers, second: Answers, name: string): Part {
  const unit = unitPart('runtime', startOf(first, name))
  const containerd = name === 'containerd' ? containerdOf(first) : undefined
  if (!containerd) return unit
  const configs = [...filesIn(second, 'containerdFiles')].map(([file, { text }]) =>
    sourceOf('runtime', file, text, tomlEntries),
  )
  const [effective, usual] = ['containerdConfig', 'containerdDefault'].map((probe) =>
    tomlEntries(textOf(second, probe)),
  ) as [Entry[], Entry[]]
  const inside = (entries: Entry[], key: string): string | undefined =>
    entries.find((one) => tailOf(one.key) === tailOf(key))?.value
  const given = configs.flatMap(settingsIn).map((one): Setting => {
    const value = inside(usual, one.key)
    return value === undefined || value === one.value
      ? one
      : { ...one, usual: { value, path: value.startsWith('/') ? value : undefined } }
  })
  const main = sourceOf('runtime', containerd.configFile, '', tomlEntries)
  const table = `cri.runtimes.${inside(effective, 'cri.default_runtime_name')}.`
  const wanted = [
    'root',
    'state',
    'grpc.address',
    'cri.pinned_images.sandbox',
    'cri.registry.config_path',
    'cri.discard_unpacked_layers',
    ...['runtime_type', 'runtime_path', 'options.BinaryName'].map((key) => `${table}${key}`),
  ]
  const defaults = wanted.flatMap((key) => {
    const value =
      inside(effective, key) ??
      (key.endsWith('BinaryName') && /\.runc\./.test(inside(effective, `${table}runtime_type`) ?? '')
        ? ''
        : undefined)
    return value === undefined || given.some((one) => tailOf(one.key) === key)
      ? []
      : settingIn(main, { key, value })
  })
  /** The programs of the default runtime. A bare name is looked up later. */
  function withProgram(one: Setting): Setting {
    const key = tailOf(one.key)
    if (!key.startsWith('cri.runtimes.'))
      return /^(root|state|--.*)$|^grpc\./.test(key) ? one : { ...one, kind: undefined }
    const [, shim, version] = /^io\.containerd\.([\w-]+)\.(v\d)$/.exec(one.value ?? '') ?? []
    const hasPath = inside(effective, `${table}runtime_path`)
    const program = {
      [`${table}runtime_type`]: shim && !hasPath ? `containerd-shim-${shim}-${version}` : undefined,
      [`${table}runtime_path`]: one.value,
      [`${table}options.BinaryName`]: one.value || 'runc',
    }[key]
    return program
      ? { ...one, value: one.value || program, kind: 'binary', path: program }
      : key.startsWith(table)
        ? one
        : { ...one, kind: undefined }
  }
  const root = inside(effective, 'root') ?? '/var/lib/containerd'
  const databases = [
    builtIn('runtime', "containerd's database", `${root}/io.containerd.metadata.v1.bolt/meta.db`, 'database'),
    builtIn(
      'runtime',
      "containerd's database of snapshots",
      `${root}/io.containerd.snapshotter.v1.overlayfs/metadata.db`,
      'database',
    ),
  ]
  return {
    sources: [...unit.sources, ...configs],
    settings: [...unit.settings, ...[...given, ...defaults].map(withProgram), ...databases],
  }
}

function podPart({ component, file, text, mounts }: Manifest): Part {
  if (!component) return { sources: [], settings: [] }
  const entries = podEntries(text)
  const user = ['securityContext.runAsUser', 'spec.securityContext.runAsUser']
    .map((key) => entries.find((one) => one.key === key))
    .find(Boolean)
  const source = {
    consumer: component,
    file,
    parse: podEntries,
    entries,
    mounts,
    user: Number(user?.value) || undefined,
  }
  return { sources: [source], settings: settingsIn(source) }
}

/** Kubeconfigs and documents name further files. The kubelet's own configuration is a source already. */
function nestedIn({ sources, settings, files }: Configuration): Part {
  const found = settings.flatMap(({ consumer, kind, path, user }): Source[] => {
    const text = files.find((one) => one.path === path)?.text
    if (!path || !text || (kind !== 'kubeconfig' && (kind !== 'document' || !isComponent(consumer))))
      return []
    const parse: Parser =
      kind === 'kubeconfig'
        ? kubeconfigEntries
        : (one) =>
            yamlEntries(one).filter(
              ({ value, key }) => value.startsWith('/') && /(path|file|kubeconfig)$/i.test(key),
            )
    return [
      {
        ...sourceOf(consumer, path, text, parse),
        user,
        mounts: sources.find((one) => one.consumer === consumer)?.mounts,
      },
    ]
  })
  const distinct = [...new Map(found.map((one) => [`${one.consumer} ${one.file}`, one])).values()]
  return { sources: distinct, settings: distinct.flatMap(settingsIn) }
}

/** Those that have not been examined yet. */
export function wantedBy(settings: readonly Setting[], known: readonly Examined[] = []): Wanted[] {
  return settings
    .flatMap(({ kind, path, usual, earlier, file, key }): Wanted[] => [
      ...[path, usual?.path, earlier?.path].flatMap((one) =>
        one && (kind || usual || earlier)
          ? ({
              path: realPath(one),
              kind:
                one === realPath(one)
                  ? (kind ?? (key === '--encryption-provider-config' ? 'document' : undefined))
                  : 'kubeconfig',
            } as Wanted)
          : [],
      ),
      ...(file ? [{ path: file }] : []),
    ])
    .filter(({ path }) => !known.some((one) => one.path === path))
}

interface Reading {
  host: Host
  first: Answers
  second: Answers
  manifests: readonly Manifest[]
  /** The name of the runtime's unit. */
  runtime: string
  isMaster: boolean
  isMachine: boolean
  dataFolder: string | undefined
  /** The paths in the links' errors. */
  named: readonly string[]
  nowSeconds: number
}

/** The files that a fix may need, although no setting names them. */
function otherFiles({ first, runtime, isMaster, named, dataFolder }: Reading): Wanted[] {
  const config = containerdOf(first)?.configFile
  return [
    ...(isMaster ? ['ca', 'etcd/ca', 'front-proxy-ca'] : []).flatMap((name): Wanted[] => [
      { path: `/etc/kubernetes/pki/${name}.crt`, kind: 'authority' },
      { path: `/etc/kubernetes/pki/${name}.key`, kind: 'key' },
    ]),
    ...(isMaster ? masterManifests.map((name) => `${manifestsPath}/${name}.yaml`) : []),
    ...['kubelet', runtime].flatMap((name) =>
      ['/etc/systemd/system', '/usr/lib/systemd/system'].map((folder) => `${folder}/${name}.service`),
    ),
    ...['kubelet', 'containerd'].flatMap((name) =>
      startOf(first, name).command.length > 0
        ? []
        : ['/usr/bin', '/usr/local/bin'].map(
            (folder): Wanted => ({ path: `${folder}/${name}`, kind: 'binary' }),
          ),
    ),
    ...[
      '/usr/bin/crictl',
      '/usr/local/bin/crictl',
      manifestsPath,
      kubeletPaths.kubeconfig,
      '/etc/kubernetes/bootstrap-kubelet.conf',
    ],
    ...(config ? [config, posix.dirname(config)] : []),
    ...(dataFolder ? [`${dataFolder}/member`] : []),
    ...named,
  ].map((one) => (typeof one === 'string' ? { path: one } : one))
}

export async function readConfiguration(reading: Reading): Promise<Configuration> {
  const { host, first, second, manifests, runtime, isMaster, isMachine, dataFolder, nowSeconds } = reading
  const parts = [runtimePart(first, second, runtime), kubeletPart(first, second), ...manifests.map(podPart)]
  const sources = parts.flatMap((part) => part.sources)
  const own = [
    ...parts.flatMap((part) => part.settings),
    ...(dataFolder
      ? [
          builtIn('etcd', "etcd's database", `${dataFolder}/member/snap/db`, 'database'),
          builtIn('etcd', "etcd's log directory", `${dataFolder}/member/wal`, 'workspace'),
        ]
      : []),
    ...(isMaster && !isMachine
      ? [builtIn('endpoint', "the administrator's kubeconfig", '/etc/kubernetes/admin.conf', 'kubeconfig')]
      : []),
  ]
  const folders = [
    posix.dirname(containerdOf(first)?.program ?? '/usr/bin/containerd'),
    ...(
      own.find(({ consumer, key }) => consumer === 'runtime' && key === 'PATH')?.value ?? systemdPath
    ).split(':'),
  ]
  const placesOf = ({ kind, path = '/' }: Setting): string[] =>
    kind === 'binary' && !path.includes('/')
      ? folders.slice(path.startsWith('containerd-shim') ? 0 : 1).map((folder) => `${folder}/${path}`)
      : []
  const places = own.flatMap(placesOf).map((path): Wanted => ({ path, kind: 'binary' }))
  const found = await examineFiles(
    host,
    [...wantedBy(own), ...places, ...otherFiles(reading)],
    nowSeconds,
    second,
  )
  const exists = (path: string | undefined): boolean =>
    found.some((one) => one.path === path && (one.type !== 'missing' || one.obstacle))
  const isJoining = exists('/etc/kubernetes/bootstrap-kubelet.conf')
  const signsItself = !own.some(({ key, path }) => key.includes(' own tls-') && exists(path))
  const settings = own.flatMap((one): Setting[] => {
    const all = placesOf(one)
    // A second copy of a program is no fault while the first works.
    if (all.length > 0)
      return [
        {
          ...one,
          path:
            all.find((path) => found.some((file) => file.path === path && file.version)) ??
            all.find(exists) ??
            `/usr/bin/${one.path}`,
        },
      ]
    if (one.key.includes(' own tls-') && signsItself) return []
    return [
      isJoining && one.consumer === 'kubelet' && one.kind === 'kubeconfig'
        ? { ...one, kind: undefined }
        : one,
    ]
  })
  const files = found.filter(
    ({ path, type }) =>
      type !== 'missing' ||
      !places.some((one) => one.path === path) ||
      settings.some((one) => one.path === path),
  )
  const nested = nestedIn({ sources, settings, files })
  const more = await examineFiles(host, wantedBy(nested.settings, files), nowSeconds)
  return {
    sources: [...sources, ...nested.sources],
    settings: [...settings, ...nested.settings],
    files: [...files, ...more],
  }
}
