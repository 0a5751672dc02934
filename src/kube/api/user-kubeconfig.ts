import { createReadStream } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { YAMLParseError } from 'yaml'
import { z } from 'zod'
import { exitCodes } from '../../base/error-codes.ts'
import { HoldfastError, ignoreErrno, lastLine, messageOf } from '../../base/errors.ts'
import { failedToStart, runProcess } from '../../base/exec/run.ts'
import { parseJson } from '../../base/format.ts'
import { parseKubernetesYaml } from '../../base/kubernetes-yaml.ts'
import { decodeInput } from '../../spec/input.ts'
import { type KubeconfigContext, parseKubeconfig, pemsOf } from '../../state/pki/kubeconfig.ts'
import type { KubeConnection } from './api-transport.ts'

/** Connects with a user's kubeconfig as kubectl would, including credential plugins. */

const pluginTimeoutMs = 25_000
/** Enough for about 700 clusters with embedded client certificates. */
const maxFileBytes = 4 * 2 ** 20
const text = z.string().nullish()

const pluginSchema = z.object({
  apiVersion: z.string(),
  command: z.string(),
  args: z.array(z.string()).nullish(),
  env: z.array(z.object({ name: z.string(), value: z.string() })).nullish(),
  provideClusterInfo: z.boolean().nullish(),
})

/** The loose objects also keep the fields that `parseKubeconfig` reads. */
const clusterSchema = z.looseObject({
  'proxy-url': text,
  'insecure-skip-tls-verify': z.boolean().nullish(),
  extensions: z.array(z.object({ name: z.string(), extension: z.unknown().optional() })).nullish(),
})

const userSchema = z.looseObject({
  'client-certificate': text,
  'client-key': text,
  tokenFile: text,
  exec: pluginSchema.nullish(),
  'auth-provider': z.object({ config: z.object({ 'id-token': text }).nullish() }).nullish(),
  as: text,
  'as-groups': z.array(z.string()).nullish(),
})

const named = <T extends z.ZodRawShape>(fields: T) =>
  z.array(z.object({ name: z.string(), ...fields })).nullish()

const fileSchema = z.object({
  'current-context': text,
  contexts: named({ context: z.object({ cluster: text, user: text }).nullish() }),
  clusters: named({ cluster: clusterSchema.nullish() }),
  users: named({ user: userSchema.nullish() }),
})

const credentialSchema = z.object({
  status: z.object({
    token: z.string().optional(),
    clientCertificateData: z.string().optional(),
    clientKeyData: z.string().optional(),
  }),
})

export interface UserContext {
  name: string
  /** The name of its entry in `clusters`. */
  cluster: string
  server: string
  /** Reads its files and runs its plugin. @throws HoldfastError `kubeconfig-unusable` */
  connect(env: NodeJS.ProcessEnv): Promise<KubeConnection>
}

export const unusableKubeconfig = (where: string, reason: string, remedy: string): HoldfastError =>
  new HoldfastError('kubeconfig-unusable', `${where} cannot be used: ${reason}`, {
    remedy,
    exitCode: exitCodes.badInput,
  })

/**
 * Merges the files as kubectl does: missing files are skipped, the first entry with each name wins, and paths are
 * relative to the file that contains them.
 * @param wanted default: the current context
 * @param remedy for all errors
 * @throws HoldfastError `kubeconfig-unusable`
 */
export async function readUserContext(
  files: readonly string[],
  wanted: string | undefined,
  remedy: string,
): Promise<UserContext> {
  const refuse = (error: unknown): never => {
    const reason = messageOf(error).replace(/^.*? cannot be used: /, '')
    throw unusableKubeconfig(files.join(', '), reason, remedy)
  }
  const context = await findContext(files, wanted).catch(refuse)
  return { ...context, connect: (env) => context.connect(env).catch(refuse) }
}

async function readConfig(file: string, isOneOfSeveral: boolean) {
  // `end` is inclusive, so this reads one byte more than the limit.
  const bytes = await buffer(createReadStream(file, { end: maxFileBytes })).catch(ignoreErrno('ENOENT'))
  if (bytes === undefined) return []
  const name = isOneOfSeveral ? file : 'it'
  if (bytes.length > maxFileBytes)
    throw new Error(
      `${name} exceeds ${maxFileBytes / 2 ** 20} MiB; extract one context with \`kubectl config view --minify --flatten\``,
    )
  const content = decodeInput(bytes, name).text
  const where = isOneOfSeveral ? ` of ${file}` : ''
  try {
    return [{ file, ...fileSchema.parse(parseKubernetesYaml(content) ?? {}) }]
  } catch (error) {
    // Parser messages may quote the file, which contains a private key.
    const line = error instanceof YAMLParseError && content.slice(0, error.pos[0]).split('\n').length
    const field = error instanceof z.ZodError && error.issues[0]?.path.join('.')
    throw new Error(`${line ? `line ${line}` : field || 'the content'}${where} is not valid`)
  }
}

async function findContext(files: readonly string[], wanted: string | undefined): Promise<UserContext> {
  const configs = (await Promise.all(files.map((file) => readConfig(file, files.length > 1)))).flat()
  if (configs.length === 0) throw new Error('file not found')
  const contexts = configs.flatMap((config) => config.contexts ?? [])
  const name = wanted ?? configs.map((config) => config['current-context']).find(Boolean)
  const names = contexts.find((one) => one.name === name)?.context
  if (!name || !names) {
    const others =
      contexts.length > 0 ? `; available contexts: ${contexts.map((one) => one.name).join(', ')}` : ''
    throw new Error(`it has no ${name ? `context "${name}"` : 'current context'}${others}`)
  }
  const ofCluster = configs
    .flatMap(({ file, clusters }) => (clusters ?? []).map((one) => ({ file, ...one })))
    .find((one) => one.name === names.cluster)
  const ofUser = configs
    .flatMap(({ file, users }) => (users ?? []).map((one) => ({ file, ...one })))
    .find((one) => one.name === names.user)
  const cluster = ofCluster?.cluster ?? {}
  const user = withAbsolutePaths(ofUser?.user ?? {}, dirname(ofUser?.file ?? ''))
  const single = {
    contexts: [{ name, context: names }],
    clusters: [{ name: names.cluster, cluster }],
    users: ofUser ? [{ name: names.user, user }] : [],
  }
  const found = parseKubeconfig(JSON.stringify(single), ofCluster?.file ?? '', name)
  return {
    name,
    cluster: names.cluster ?? name,
    server: found.server,
    connect: (env) => connect(found, cluster, user, env),
  }
}

type Cluster = z.infer<typeof clusterSchema>
type User = z.infer<typeof userSchema>

function withAbsolutePaths(user: User, folder: string): User {
  const changed = { ...user }
  for (const field of ['client-certificate', 'client-key', 'tokenFile'] as const)
    changed[field] &&= resolve(folder, changed[field])
  if (user.exec?.command.includes('/'))
    changed.exec = { ...user.exec, command: resolve(folder, user.exec.command) }
  return changed
}

async function connect(
  found: KubeconfigContext,
  cluster: Cluster,
  user: User,
  env: NodeJS.ProcessEnv,
): Promise<KubeConnection> {
  const token = user.tokenFile
    ? (await readFile(user.tokenFile, 'utf8')).trim()
    : (found.token ?? user['auth-provider']?.config?.['id-token'] ?? undefined)
  const connection: KubeConnection = {
    ...found,
    ...(await pemsOf(found)),
    token,
    proxy: cluster['proxy-url'] || undefined,
    insecure: cluster['insecure-skip-tls-verify'] ?? false,
    ...(user.as && {
      headers: { 'impersonate-user': user.as, 'impersonate-group': user['as-groups'] ?? [] },
    }),
  }
  if (!user.exec || token) return connection
  const forPlugin = {
    server: found.server,
    'certificate-authority-data': btoa(connection.ca ?? ''),
    'tls-server-name': found.serverName,
    'insecure-skip-tls-verify': connection.insecure,
    'proxy-url': connection.proxy,
    config: cluster.extensions?.find(({ name }) => name === 'client.authentication.k8s.io/exec')?.extension,
  }
  return { ...connection, ...(await runPlugin(user.exec, forPlugin, env)) }
}

/** @see https://kubernetes.io/docs/reference/access-authn-authz/authentication/#client-go-credential-plugins */
async function runPlugin(
  { apiVersion, command, args, env: own, provideClusterInfo }: z.infer<typeof pluginSchema>,
  cluster: object,
  env: NodeJS.ProcessEnv,
): Promise<Pick<KubeConnection, 'token' | 'cert' | 'key'>> {
  const request = JSON.stringify({
    apiVersion,
    kind: 'ExecCredential',
    spec: { interactive: false, cluster: provideClusterInfo ? cluster : undefined },
  })
  const ran = await runProcess(command, args ?? [], {
    env: {
      ...env,
      ...Object.fromEntries((own ?? []).map(({ name, value }) => [name, value])),
      KUBERNETES_EXEC_INFO: request,
    },
    timeoutMs: pluginTimeoutMs,
    graceful: true,
    killOnExit: true,
  }).catch(failedToStart)
  const answer = credentialSchema.safeParse(parseJson(ran.stdout))
  if (ran.exitCode !== 0 || ran.timedOut || !answer.success) {
    // Never show stdout, which may contain a secret.
    const why =
      ran.startError?.code === 'ENOENT'
        ? 'it is not installed'
        : lastLine(ran.stderr) || ran.startError?.code || 'no error output'
    throw new Error(
      `${command} returned no credentials${ran.timedOut ? ` within ${pluginTimeoutMs / 1000} s` : ''}: ${why}`,
    )
  }
  const { token, clientCertificateData: cert, clientKeyData: key } = answer.data.status
  return { ...(token ? { token } : {}), ...(cert && key ? { cert, key } : {}) }
}
