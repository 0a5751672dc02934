import type { Duplex } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { ports } from '../../../base/constants.ts'
import { HoldfastError, messageOf } from '../../../base/errors.ts'
import { connectProxy } from '../../../base/exec/connect-proxy.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import { retry } from '../../../base/until.ts'
import { admissionTimeoutMs } from '../../../kube/api/admission.ts'
import { type KubeApi, type KubeConnection, kubeApi } from '../../../kube/api/api.ts'
import { readinessPath } from '../../../kube/balancer/render.ts'
import type { EtcdMember } from '../../../kube/etcd/client.ts'
import { type EtcdAccess, type EtcdClients, etcdClients } from '../../../kube/etcd/view.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import {
  apiPortIn,
  flagIn,
  hostIn,
  type Manifests,
  ownApiserverUrl,
  quotaIn,
} from '../../../kube/kubeadm/static-pod.ts'
import { parseKubeconfig } from '../../../state/pki/kubeconfig.ts'
import { externalEtcdIn, memberMarks } from '../host/external-etcd.ts'
import { manifestPlaces, manifestsIn, statusFile, strayReason } from '../host/paths.ts'
import { readFiles } from '../host/read-files.ts'
import { joinedBundles } from '../pki/trust.ts'

/** The usual API and etcd clients, tunneled through SSH. Their keys come from the masters and stay in memory. */
export interface Clients {
  /** The API, through the first master whose apiserver is ready. @throws HoldfastError `no-master` */
  api(): Promise<KubeApi>
  /**
   * For reads only. An apiserver stays ready for a moment after its etcd starts to hang, so a slow request is also sent
   * to the others.
   */
  readApi<T>(read: (api: KubeApi) => Promise<T>): Promise<T>
  /** That master, and how to reach its apiserver. */
  readyMaster(): Promise<{ host: SshHost; manifests: Manifests; connection: KubeConnection }>
  /** @throws Error unless this master's apiserver is ready */
  requireReady(host: SshHost): Promise<unknown>
  /**
   * The same clients for one round of checks, which makes dozens of requests. They probe a ready master only once, and
   * keep to one master until another has answered a read sooner.
   */
  round(): Clients
  /** A master's own apiserver. */
  apiserverOn(host: SshHost): Promise<KubeConnection>
  /** The members, according to the first one that responds. @throws HoldfastError `no-master` */
  etcd(): Promise<EtcdAccess & { members: EtcdMember[]; clients: EtcdClients; isExternal: boolean }>
}

export interface ClientOptions {
  cluster: string
  masters: readonly SshHost[]
  /** Applies to a master's first response, and to each etcd request. */
  timeoutMs: number
}

/** kubeadm puts this name into every apiserver's certificate. */
export const certificateName = 'kubernetes'
const requestTimeoutMs = 20_000
/** One master gets this long to respond before the others are queried too. */
const headStartMs = 1_000

const files = {
  admin: inKubernetes('admin.conf'),
  clusterCa: inKubernetes('pki/ca.crt'),
  ca: inKubernetes('pki/etcd/ca.crt'),
  clientCert: inKubernetes('pki/apiserver-etcd-client.crt'),
  clientKey: inKubernetes('pki/apiserver-etcd-client.key'),
}

/** Other local users can reach the proxy too, so it allows only these ports, which require certificates. */
export const proxyOn = (host: SshHost, allowed: readonly number[]): Promise<string> =>
  connectProxy(async (address, port) => (allowed.includes(port) ? host.relay(address, port) : undefined))

const isOfSsh = (error: unknown): error is HoldfastError =>
  error instanceof HoldfastError && error.code.startsWith('host-')

const noApiserver = 'it has no apiserver'

/** The cluster's only apiserver is not ready, which may pass. */
class NotReadyError extends HoldfastError {}

/**
 * Makes a read wait for a cluster's only apiserver, which fails single probes while it is busy. If several fail
 * together, etcd may have lost quorum, and a step must not continue on what it observed before.
 */
export const patiently =
  <A extends unknown[], T>(read: (...args: A) => Promise<T>, timeoutMs = 60_000) =>
  (...args: A): Promise<T> =>
    retry(
      () => read(...args),
      { timeoutMs, everyMs: 1_000 },
      (error) => !(error instanceof NotReadyError),
    )

function noMasterError(cluster: string, masters: readonly SshHost[], errors: unknown[]): HoldfastError {
  if (errors.length === 1 && isOfSsh(errors[0])) return errors[0]
  const reasons = masters.map(({ name }, at) => `${name}: ${messageOf(errors[at])}`)
  const message = `No master of ${cluster} is responding:\n${reasons.join('\n')}`
  if (reasons.some((reason) => /(?<!password has )expired/.test(reason)))
    return new HoldfastError('no-master', message, { remedy: `Run \`holdfast certs renew ${cluster}\`.` })
  if (errors.some(isOfSsh)) {
    const remedies = new Set(errors.filter(isOfSsh).flatMap(({ remedy }) => remedy ?? []))
    const remedy = [...remedies].join(' ') || 'Start the hosts, or check that you can `ssh` to them.'
    return new HoldfastError('no-master', message, { remedy })
  }
  const isOnlyOne = errors.filter((error) => messageOf(error) !== noApiserver).length === 1
  return new (isOnlyOne ? NotReadyError : HoldfastError)('no-master', message, {
    remedy: `Rerun the command. If it fails again, \`holdfast host diagnose --cluster ${cluster}\` shows why.`,
  })
}

/** Failures are not cached. */
function oncePerHost<T>(make: (host: SshHost) => Promise<T>): (host: SshHost) => Promise<T> {
  const made = new Map<string, Promise<T>>()
  return (host) => {
    const found = made.get(host.name) ?? make(host)
    made.set(host.name, found)
    found.catch(() => made.delete(host.name))
    return found
  }
}

/** Concurrent callers share one attempt. Its result is not cached. */
function sharedPerHost<T>(make: (host: SshHost) => Promise<T>): (host: SshHost) => Promise<T> {
  const underWay = new Map<string, Promise<T>>()
  return (host) => {
    const attempt = underWay.get(host.name) ?? make(host).finally(() => underWay.delete(host.name))
    underWay.set(host.name, attempt)
    return attempt
  }
}

export function openClients({ cluster, masters, timeoutMs }: ClientOptions): Clients {
  /** Masters by etcd address. */
  const owners = new Map<string, SshHost>()
  const filesOn = oncePerHost(async (host) => {
    const found = await readFiles(host, [
      ...Object.values(files),
      ...memberMarks,
      statusFile,
      ...manifestPlaces('etcd'),
      ...manifestPlaces('kube-apiserver'),
    ])
    const manifests = manifestsIn(found)
    if (!manifests['kube-apiserver']) throw new Error(noApiserver)
    // Commands connect on loopback, which stays open.
    if (found.get(statusFile)?.includes(`port, because ${strayReason}`)) throw new Error(strayReason)
    const external = externalEtcdIn(manifests, (path) => found.has(path))
    const paths = { ...files, ...external?.files }
    const texts = external ? await readFiles(host, Object.values(paths)) : found
    return { manifests, external, text: (name: keyof typeof files): string => texts.get(paths[name]) ?? '' }
  })

  const apiserverOn = oncePerHost(async (host): Promise<KubeConnection> => {
    const { manifests, text } = await filesOn(host)
    const { ca = '', cert = '', key = '' } = parseKubeconfig(text('admin'), `${files.admin} on ${host.name}`)
    const port = apiPortIn(manifests)
    const limits = { timeoutMs: requestTimeoutMs, writeTimeoutMs: admissionTimeoutMs }
    return {
      server: ownApiserverUrl(manifests),
      serverName: certificateName,
      // admin.conf may trust only the CA of its endpoint.
      ca: joinedBundles(ca, text('clusterCa')),
      cert,
      key,
      proxy: await proxyOn(host, [port]),
      ...limits,
    }
  })
  const apis = new Map<string, KubeApi>()
  async function apiOn(host: SshHost): Promise<KubeApi> {
    const connection = await apiserverOn(host)
    const api = apis.get(host.name) ?? kubeApi(connection)
    apis.set(host.name, api)
    return api
  }

  /** @param preferred gets a head start */
  async function first<T>(ask: (host: SshHost) => Promise<T>, preferred?: SshHost): Promise<T> {
    const leading = preferred && ask(preferred)
    const early = leading && (await withinHeadStart(leading, headStartMs))
    if (early) return early.answer
    try {
      return await Promise.any(masters.map((host) => (host === preferred && leading) || ask(host)))
    } catch (error) {
      throw noMasterError(cluster, masters, (error as AggregateError).errors)
    }
  }

  // Checks read many lists in parallel. A probe for each would start so many `ssh` processes that all could time out.
  const onceReady = sharedPerHost(async (host) => {
    await (await apiOn(host)).rawGet(readinessPath, { timeoutMs })
    return host
  })

  /** An open connection would not show that the apiserver refuses new ones. A master's first connection is kept. */
  async function probeAnew(host: SshHost): Promise<SshHost> {
    const api = kubeApi(await apiserverOn(host))
    if (!apis.has(host.name)) apis.set(host.name, api)
    await api.rawGet(readinessPath, { timeoutMs }).finally(() => api === apis.get(host.name) || api.close())
    return host
  }

  const through = (
    readyHost: () => Promise<SshHost>,
    onAnswer?: (host: SshHost) => void,
  ): Pick<Clients, 'api' | 'readApi' | 'readyMaster'> => ({
    api: async () => apiOn(await readyHost()),
    async readApi(read) {
      const chosen = await readyHost()
      const readOn = async (host: SshHost) => ({ host, answer: await read(await apiOn(host)) })
      const others = masters.filter((host) => host !== chosen)
      const askOthers = () => others.map((host) => onceReady(host).then(readOn))
      const { host, answer } = await hedge(readOn(chosen), askOthers, headStartMs)
      if (host !== chosen) onAnswer?.(host)
      return answer
    },
    async readyMaster() {
      const host = await readyHost()
      return { host, manifests: (await filesOn(host)).manifests, connection: await apiserverOn(host) }
    },
  })

  function round(): Clients {
    const requireReady = oncePerHost(probeAnew)
    let chosen: SshHost | undefined
    const choose = (host: SshHost): void => {
      chosen = host
    }
    async function readyHost(): Promise<SshHost> {
      const ready = chosen ?? (await first(requireReady))
      chosen ??= ready
      return chosen
    }
    return { ...clients, ...through(readyHost, choose), requireReady }
  }

  let etcdProxy: Promise<string> | undefined
  const etcdOn = oncePerHost(async (host) => {
    const { manifests, external, text } = await filesOn(host)
    const other = external?.urls.find((url) => !/^https:.*:2379\/?$/.test(url))
    if (other) throw new Error(`its etcd is at ${other}, but Holdfast needs TLS on port 2379`)
    const own = hostIn(flagIn(manifests, 'etcd', 'advertise-client-urls'))
    owners.set(external ? (flagIn(manifests, 'kube-apiserver', 'advertise-address') ?? '') : own, host)
    etcdProxy ??= connectProxy(async (to, port) =>
      port === ports.etcd.main.client ? relayTo(to, port, owners.get(to), masters) : undefined,
    )
    const identity = {
      ca: text('ca'),
      cert: text('clientCert'),
      key: text('clientKey'),
      proxy: await etcdProxy,
    }
    return {
      addresses: external?.urls.map(hostIn) ?? [own],
      isExternal: external !== undefined,
      quotaBytes: quotaIn(manifests),
      identity,
      clients: etcdClients(identity, timeoutMs),
    }
  })

  /** Each master's identity needs its own connections to the members, so one master is preferred while it answers. */
  let etcdHost = masters[0]
  const listMembers = (linearizable: boolean) =>
    first(async (host) => {
      const { addresses, ...access } = await etcdOn(host)
      const asked = addresses.map((address) =>
        access.clients.of({ address }, 'main').memberList({ linearizable }),
      )
      const { members } = await Promise.any(asked).catch(({ errors }: AggregateError) =>
        Promise.reject(errors[0]),
      )
      return { host, ...access, members }
    }, etcdHost)

  const clients: Clients = {
    ...through(() => first(onceReady)),
    requireReady: onceReady,
    round,
    apiserverOn,
    async etcd() {
      // Every master's files show which member is its own.
      for (const host of masters) etcdOn(host).catch(() => {})
      // Without quorum, only a member's local list is available.
      const [agreed, any] = [listMembers(true), listMembers(false)]
      any.catch(() => {})
      const { host, quotaBytes: quota, ...found } = await agreed.catch(() => any)
      etcdHost = host
      // A restore gives a member its name before it has started.
      const started = found.members.filter(({ clientUrls }) => clientUrls.length > 0)
      const known = started.map(({ name, clientUrls }) => {
        const address = hostIn(clientUrls[0])
        return {
          id: owners.get(address)?.name ?? name,
          seat: name,
          address,
          quotaBytes: found.isExternal ? undefined : { main: quota, events: quota },
        }
      })
      return {
        ...found,
        names: ['main'],
        masters: known.toSorted((one, other) => one.id.localeCompare(other.id)),
      }
    },
  }
  return clients
}

/** Prefers the member's own host, so that losing a host drops only the connections to its member. */
async function relayTo(
  address: string,
  port: number,
  owner: SshHost | undefined,
  masters: readonly SshHost[],
): Promise<Duplex> {
  const own = owner?.relay(address, port)
  const early = own && (await Promise.race([own, sleep(headStartMs)]).catch(() => undefined))
  if (early) return early
  const attempts = [
    ...(own ? [own] : []),
    ...masters.filter((host) => host !== owner).map((host) => host.relay(address, port)),
  ]
  const chosen = await Promise.any(attempts).catch(({ errors }: AggregateError) => Promise.reject(errors[0]))
  for (const attempt of attempts)
    attempt.then((stream) => stream !== chosen && stream.on('error', () => {}).destroy()).catch(() => {})
  return chosen
}

/** Undefined if the request fails or takes longer. */
function withinHeadStart<T>(request: Promise<T>, headStartMs: number): Promise<{ answer: T } | undefined> {
  const answered = request.then((answer) => ({ answer }))
  return Promise.race([answered, sleep(headStartMs, undefined, { ref: false })]).catch(() => undefined)
}

/**
 * A hedged request: if `first` fails or outlasts its head start, the others are sent too. The first response wins.
 * @throws the error from `first`, if all fail
 */
export async function hedge<T>(
  first: Promise<T>,
  others: () => Promise<T>[],
  headStartMs: number,
): Promise<T> {
  const early = await withinHeadStart(first, headStartMs)
  if (early) return early.answer
  return Promise.any([first, ...others()]).catch(({ errors }: AggregateError) => Promise.reject(errors[0]))
}
