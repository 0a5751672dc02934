import { posix } from 'node:path'
import { parseAllDocuments } from 'yaml'
import type { Host } from '../../base/exec/host.ts'
import { type Answers, filesIn, linesOf, type Probes, printFiles, runProbes } from '../../base/exec/probes.ts'
import { kubernetesYaml } from '../../base/kubernetes-yaml.ts'
import { shellWord } from '../../core/diagnosis/finding.ts'
import type { HostFile, Kind } from '../../core/diagnosis/settings.ts'
import { isWithin } from '../../kube/kubeadm/paths.ts'
import { type Pem, pemIn } from './credentials.ts'
import { junkIn, kubeconfigEntries, yamlEntries } from './entries.ts'

/** Examines the files that settings name. Private keys and other secrets are masked before they leave the host. */

export interface Wanted {
  path: string
  /** Without one, only its attributes are read. `text` is a file that has settings in another syntax than YAML. */
  kind?: Kind | 'text' | undefined
  copyOf?: string | undefined
}

export interface Examined extends Omit<HostFile, 'certificates' | 'keyIds'>, Partial<Pem> {
  text?: string | undefined
}

export const masked = `{ head -c 200000 | LC_ALL=C sed -E '/BEGIN .*PRIVATE KEY/,/END .*PRIVATE KEY/s/.*//; s/((^|[ {,"])(([a-z][a-z-]*)?(key-data|token|password|secret)|[aA]uthorization|auth|username)"? *[:=] *)("[^"]*"|\\x27[^\\x27]*\\x27|[^][ ,{}>|#\\r][^] ,}\\r]*)/\\1"x"/g; /(secret|token|password|key-data)"?: *[>|]/{n;s/[^ ].*/x/}; s/(_proxy=)[^ "]*/\\1/Ig'; }`
const publicParts = "sed -n '/BEGIN \\(CERTIFICATE\\|.*PUBLIC KEY\\)/,/END /p;5000q'"
const publicKey = 'openssl pkey -pubout -passin pass:'
/** bbolt's magic number, in either of its first two pages. */
const boltHeader = `{ head -c 65560 | LC_ALL=C grep -caF "$(printf '\\355\\332\\014\\355')"; }`

/** Other programs, such as those of ExecStartPre, might act on any argument. */
const versionFlags: [RegExp, string, RegExp][] = [
  [/^kubelet$/, '--version', /^Kubernetes v.*/],
  [/^containerd$/, '--version', /^containerd .*/],
  [/^containerd-shim-runc-/, '-v', /Version: .*/],
  [/^(runc|crun)$/, '--version', /^\S*run\S* version .*/m],
]

const versionRule = (path: string) => versionFlags.find(([name]) => name.test(posix.basename(path)))

/** Each is named `version PATH`. A shell would run a file that is not a program as a script. */
export const versionProbes = (paths: readonly string[]): Probes =>
  Object.fromEntries(
    paths.map((path) => {
      const [[, flag] = [], program] = [versionRule(path), shellWord(path)]
      const run = `[ -f ${program} ] && if head -c 4 ${program} | grep -qaE '^.ELF|^#!'; then timeout 5 ${program} ${flag}; else echo 'it is not a program'; false; fi`
      return [`version ${path}`, flag && run]
    }),
  )

const ancestorsOf = (path: string): string[] =>
  path === '/' ? [] : [path, ...ancestorsOf(posix.dirname(path))]

function probesFor(wanted: readonly Wanted[], all: readonly string[], known: Answers): Probes {
  const words = all.map(shellWord).join(' ')
  const print = (kinds: Wanted['kind'][], filter: string, condition = ''): string | false => {
    const paths = new Set(wanted.flatMap(({ path, kind }) => (kinds.includes(kind) ? shellWord(path) : [])))
    return paths.size > 0 && `${condition}${printFiles([...paths].join(' '), filter)}`
  }
  const withOpenssl = 'command -v openssl >/dev/null && '
  return {
    targets: `stat -L -c '%s %a %u %Y %f %n' -- ${words} 2>/dev/null; true`,
    links: `stat -c '%n' -- ${words} 2>/dev/null; true`,
    real: `realpath -m -- ${words}`,
    attributes: `realpath -zm -- ${words} | xargs -0 lsattr -d 2>/dev/null`,
    mounts: `awk '$2 !~ /kubelet.(pods|plugins)|io.containerd.*[.]/ { print $2, $4 ~ /^ro(,|$)/, $4 ~ /noexec/ }' /proc/mounts`,
    texts: print(['document', 'kubeconfig', 'text'], masked),
    pems: print(['certificate', 'authority', 'public-key'], publicParts),
    keys: print(['key'], publicKey, withOpenssl),
    embeddedKeys: print(
      ['kubeconfig'],
      `{ sed -n 's/.*client-key-data"*: *//p' | base64 -di | ${publicKey}; }`,
      withOpenssl,
    ),
    headers: print(['database'], boltHeader),
    ...versionProbes(
      wanted.flatMap(({ path, kind }) => (kind === 'binary' && !known.has(`version ${path}`) ? path : [])),
    ),
  }
}

function attributesIn(
  answers: Answers,
  all: readonly string[],
  nowSeconds: number,
): (path: string) => HostFile {
  const targets = new Map(
    linesOf(answers, 'targets').map((line) => {
      const [, size, mode = '', owner, changed, bits = '', path] =
        /^(\d+) (\d+) (\d+) (-?\d+) (\w+) (.*)/.exec(line) ?? []
      const type: HostFile['type'] =
        ({ 4: 'directory', 8: 'file' } as const)[Number.parseInt(bits, 16) >> 12] ?? 'other'
      return [
        path,
        {
          type,
          sizeBytes: Number(size),
          mode: Number.parseInt(mode, 8),
          owner: Number(owner),
          ageSeconds: nowSeconds - Number(changed),
        },
      ]
    }),
  )
  const [present, reals] = [new Set(linesOf(answers, 'links')), linesOf(answers, 'real')]
  const fixed = linesOf(answers, 'attributes').flatMap((line) => /^\S*[ia]\S* (.*)/.exec(line)?.[1] ?? [])
  const mounts = linesOf(answers, 'mounts').map((line) => line.split(' '))
  return (path) => {
    const nearest = ancestorsOf(path).find((one) => present.has(one)) ?? '/'
    const real = (reals.length === all.length && reals[all.indexOf(nearest)]) || nearest
    const [point = '/', isReadOnly, isNoExec] =
      mounts
        .filter(([one = '']) => isWithin(real, one))
        .sort(([one = ''], [other = '']) => one.length - other.length)
        .at(-1) ?? []
    const isObstacle = nearest !== '/' && targets.get(nearest)?.type !== 'directory'
    return {
      path,
      ...(targets.get(path) ?? { type: 'missing', obstacle: isObstacle ? nearest : undefined }),
      immutable: fixed.includes(real) ? real : undefined,
      mount:
        isReadOnly === '1' || isNoExec === '1'
          ? { point, isReadOnly: isReadOnly === '1', isNoExec: isNoExec === '1' }
          : undefined,
    }
  }
}

function documentIn(text: string): Partial<Examined> {
  if (junkIn(text)) return { error: junkIn(text) }
  const [document] = parseAllDocuments(text, { ...kubernetesYaml, uniqueKeys: false })
  const [error] = document?.errors ?? []
  if (error)
    return {
      error: `${error.code.toLowerCase().replaceAll('_', ' ')} in line ${text.slice(0, error.pos[0]).split('\n').length}`,
    }
  const entries = yamlEntries(text)
  const keys = entries.flatMap(({ key, value }) => {
    const [, provider] = /providers\.[^.]+\.(\w+)\.(?:keys\..+\.)?name$/.exec(key) ?? []
    return provider ? `${provider}:${value}` : []
  })
  const declares = entries.find(({ key }) => key === 'kind')?.value.slice(0, 60) ?? ''
  return { declares, encryptionKeys: declares.startsWith('Encryption') ? keys : undefined }
}

/** A kubeconfig's embedded certificates and key count as files of their own. */
function kubeconfigIn(file: Examined, text: string, key: string | undefined): Examined[] {
  const entries = kubeconfigEntries(text)
  const error =
    documentIn(text).error ??
    (entries.some((one) => one.key === 'server') ? undefined : 'its current context has no server')
  const parts = entries
    .filter((one) => one.key.endsWith('-data'))
    .map(({ key: name, value }) => ({
      ...file,
      path: `${file.path}#${name}`,
      ...(name === 'client-key-data'
        ? key !== undefined && text.split('client-key-data').length === 2 && { keys: pemIn(key).keys }
        : { chain: pemIn(Buffer.from(value, 'base64').toString()).chain }),
    }))
  return [{ ...file, text, error }, ...parts]
}

/**
 * A file whose probes timed out has no content, which no checker takes for a fault.
 * @param known may have the answers of `versionProbes`
 */
export async function examineFiles(
  host: Host,
  given: readonly Wanted[],
  nowSeconds: number,
  known: Answers = new Map(),
): Promise<Examined[]> {
  const wanted = given.filter(({ path }) => /^\/[^\n]+$/.test(path) && path.length < 1_000)
  const all = [...new Set(wanted.flatMap(({ path }) => ancestorsOf(path)))]
  if (wanted.length === 0) return []
  const answers = await runProbes(host, probesFor(wanted, all, known))
  if (!answers.has('targets') || !answers.has('links')) return []
  const attributesOf = attributesIn(answers, all, nowSeconds)
  const [texts, pems, keys, embeddedKeys, headers] = ['texts', 'pems', 'keys', 'embeddedKeys', 'headers'].map(
    (name) => filesIn(answers, name),
  )
  return [...Map.groupBy(wanted, ({ path }) => path)].flatMap(([path, same]): Examined[] => {
    const is = (kind: Wanted['kind']): boolean => same.some((one) => one.kind === kind)
    const [text, pem, key, header] = [texts, pems, keys, headers].map((files) => files?.get(path)?.text)
    const file: Examined = { ...attributesOf(path), copyOf: same[0]?.copyOf }
    if (is('kubeconfig') && text !== undefined) return kubeconfigIn(file, text, embeddedKeys?.get(path)?.text)
    const run = answers.get(`version ${path}`) ?? known.get(`version ${path}`)
    const version = run?.ok ? versionRule(path)?.[2].exec(run.text)?.[0].slice(0, 100) : undefined
    return [
      {
        ...file,
        ...(text !== undefined && { text, ...(is('document') && documentIn(text)) }),
        ...(pem !== undefined && { chain: pemIn(pem).chain }),
        ...(pem !== undefined &&
          is('public-key') && {
            keys: [...pemIn(pem).keys, ...pemIn(pem).chain.map(({ publicKey: one }) => one)],
          }),
        ...(key !== undefined && { keys: pemIn(key).keys }),
        ...(header?.trim() === '0' && file.sizeBytes && { error: 'invalid database' }),
        ...(run &&
          file.type === 'file' &&
          (version
            ? { version }
            : {
                error: run.ok
                  ? 'it is another program'
                  : run.text.slice(0, 300) || 'it exits without a message',
              })),
      },
    ]
  })
}
