import { readFile } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { z } from 'zod'
import { HoldfastError, messageOf } from '../../base/errors.ts'
import { failedToStart, runProcess } from '../../base/exec/run.ts'
import { parseJson } from '../../base/format.ts'
import { parseKubernetesYaml } from '../../base/kubernetes-yaml.ts'
import type { KubeConnection } from '../../kube/api/api.ts'
import { pemsOf, readKubeconfig } from '../../state/pki/kubeconfig.ts'
import type { ForeignMember } from './records.ts'

/** Reaches a cluster that Holdfast did not create as kubectl would, also through a credential plugin. */

const pluginTimeoutMs = 25_000

const pluginSchema = z.object({
  apiVersion: z.string(),
  command: z.string(),
  args: z.array(z.string()).nullish(),
  env: z.array(z.object({ name: z.string(), value: z.string() })).nullish(),
  provideClusterInfo: z.boolean().nullish(),
})

const named = <T extends z.ZodRawShape>(fields: T) =>
  z.array(z.object({ name: z.string(), ...fields })).nullish()

/** What `readKubeconfig` leaves out. */
const restSchema = z.object({
  'current-context': z.string().nullish(),
  contexts: named({
    context: z.object({ cluster: z.string().nullish(), user: z.string().nullish() }).nullish(),
  }),
  clusters: named({ cluster: z.object({ 'proxy-url': z.string().nullish() }).nullish() }),
  users: named({
    user: z.object({ exec: pluginSchema.nullish(), tokenFile: z.string().nullish() }).nullish(),
  }),
})

const credentialSchema = z.object({
  status: z.object({
    token: z.string().optional(),
    clientCertificateData: z.string().optional(),
    clientKeyData: z.string().optional(),
  }),
})

const unusable = (path: string, reason: string): HoldfastError =>
  new HoldfastError('kubeconfig-unusable', `${path} cannot be used: ${reason}`, {
    remedy: 'Name a kubeconfig with which `kubectl get nodes` works, as NAME=FILE or NAME=FILE#CONTEXT.',
    exitCode: 2,
  })

async function readContext(path: string, given: string | undefined) {
  const found = await readKubeconfig(path, given).catch((error: unknown) => {
    throw unusable(path, messageOf(error).replace(`${path} cannot be used: `, ''))
  })
  const rest = restSchema.safeParse(parseKubernetesYaml(await readFile(path, 'utf8')))
  if (!rest.success) throw unusable(path, `${rest.error.issues[0]?.path.join('.')} is not valid`)
  const { contexts, clusters, users } = rest.data
  const context = given ?? rest.data['current-context'] ?? ''
  const names = contexts?.find(({ name }) => name === context)?.context
  const proxy = clusters?.find(({ name }) => name === names?.cluster)?.cluster?.['proxy-url'] ?? undefined
  return { found, context, proxy, ...users?.find(({ name }) => name === names?.user)?.user }
}

/**
 * Remembers the context and its server, so that `kubectl config use-context` cannot lead the fleet to another cluster.
 * @throws HoldfastError `kubeconfig-unusable`
 */
export async function foreignMember(member: string, path: string, given?: string): Promise<ForeignMember> {
  const { found, context } = await readContext(path, given)
  // Rancher's proxy has such a path, and would not accept the hub's token either.
  if (new URL(found.server).pathname !== '/')
    throw unusable(path, `${found.server} is not an apiserver's own address`)
  return { member, path, context, server: found.server }
}

/** @throws HoldfastError `kubeconfig-unusable` */
export async function foreignConnection({ path, context, server }: ForeignMember): Promise<KubeConnection> {
  const { found, proxy, exec, tokenFile } = await readContext(path, context)
  if (found.server !== server)
    throw unusable(path, `${context} now leads to ${found.server}, not to ${server}`)
  const connection = { ...found, ...(await pemsOf(found)), proxy }
  if (tokenFile)
    return { ...connection, token: (await readFile(resolve(dirname(path), tokenFile), 'utf8')).trim() }
  return exec ? { ...connection, ...(await askPlugin(path, exec, connection)) } : connection
}

/** @see https://kubernetes.io/docs/reference/access-authn-authz/authentication/#client-go-credential-plugins */
async function askPlugin(
  path: string,
  { apiVersion, command, args, env, provideClusterInfo }: z.infer<typeof pluginSchema>,
  { server, ca = '' }: KubeConnection,
): Promise<Pick<KubeConnection, 'token' | 'cert' | 'key'>> {
  const cluster = provideClusterInfo ? { server, 'certificate-authority-data': btoa(ca) } : undefined
  const question = JSON.stringify({
    apiVersion,
    kind: 'ExecCredential',
    spec: { interactive: false, cluster },
  })
  const ran = await runProcess(
    command.includes('/') ? resolve(dirname(path), command) : command,
    args ?? [],
    {
      env: {
        ...process.env,
        ...Object.fromEntries((env ?? []).map(({ name, value }) => [name, value])),
        KUBERNETES_EXEC_INFO: question,
      },
      timeoutMs: pluginTimeoutMs,
      graceful: true,
      killOnExit: true,
    },
  ).catch(failedToStart)
  const answer = credentialSchema.safeParse(parseJson(ran.stdout))
  // Its standard output may have a secret.
  if (ran.exitCode !== 0 || ran.timedOut || !answer.success)
    throw unusable(
      path,
      `${command} gave no credentials: ${ran.stderr.trim().split('\n').at(-1) || ran.startError?.code || 'it said nothing'}`,
    )
  const { token, clientCertificateData: cert, clientKeyData: key } = answer.data.status
  return { ...(token ? { token } : {}), ...(cert && key ? { cert, key } : {}) }
}
