import { isIP, isIPv4 } from 'node:net'
import { ports } from '../../base/constants.ts'
import { tryCall } from '../../base/errors.ts'
import {
  type Answer,
  type Answers,
  filesIn,
  linesOf,
  type Probes,
  printFiles,
  textOf,
} from '../../base/exec/probes.ts'
import { parseJson } from '../../base/format.ts'
import {
  authorityIdOf,
  certificateFiles,
  certificateIn,
  masterCertificates,
} from '../../control-plane/kubeadm/host/certificates.ts'
import { kubeletPaths } from '../../control-plane/kubeadm/host/paths.ts'
import type { Certificate, Endpoint, Etcd, Listener } from '../../core/diagnosis/facts.ts'
import { shellWord } from '../../core/diagnosis/finding.ts'
import { masterManifests } from '../../core/plan/host-node.ts'
import { inKubernetes } from '../../kube/kubeadm/paths.ts'
import { hostIn, onHost, serverIn } from '../../kube/kubeadm/static-pod.ts'
import { flagOf, type Manifest, portOf } from './read-pods.ts'

/** The facts about certificates, etcd's members and the API. A host's own kubectl is the HTTPS client. */

export const clusterProbes: Probes = {
  // Private keys never leave the host.
  certificates: printFiles(
    [...[...certificateFiles, 'kubelet.conf'].map(inKubernetes), kubeletPaths.client].join(' '),
    "sed -n '/BEGIN CERT/,/END CERT/p;/client-certificate/p;/ server:/p'",
  ),
  files: 'cd /etc/kubernetes && find -L *.conf pki/ holdfast-spare -maxdepth 2 -type f -size +0 2>/dev/null',
  programs: 'for name in kubeadm kubectl; do command -v $name; done',
  kubeadmVersion: 'kubeadm version --output=short',
}

export const hasProgram = (first: Answers, name: string): boolean =>
  linesOf(first, 'programs').some((path) => path.endsWith(`/${name}`))

export function certificatesIn(first: Answers) {
  const files = filesIn(first, 'certificates')
  const read = (file: string): string | undefined => files.get(inKubernetes(file))?.text
  const usesRotated = read('kubelet.conf')?.includes(kubeletPaths.client) ?? false
  const kubelet = certificateIn(usesRotated ? files.get(kubeletPaths.client)?.text : read('kubelet.conf'))
  const all = [
    ...certificateFiles
      .filter((file) => file.endsWith('ca.crt'))
      .map((file) => ({ file, name: 'ca', authority: file, certificate: certificateIn(read(file)) })),
    ...masterCertificates(read),
    {
      file: usesRotated ? kubeletPaths.client : 'kubelet.conf',
      name: 'kubelet',
      authority: 'pki/ca.crt',
      certificate: kubelet,
    },
  ]
  return {
    certificates: all.flatMap(({ file, name, authority, certificate }): Certificate[] => {
      const dates = tryCall(
        () =>
          certificate && {
            validFrom: certificate.validFromDate.toISOString(),
            validTo: certificate.validToDate.toISOString(),
          },
      )
      return dates ? [{ file, name, authority, ...dates }] : []
    }),
    authority: authorityIdOf(read('pki/ca.crt')),
    nodeName: /^CN=system:node:(.+)$/m.exec(kubelet?.subject ?? '')?.[1],
  }
}

/** A URL has an IPv6 address in brackets. */
const bare = (host: string): string => host.replace(/^\[|\]$/g, '')

function serverOf(
  first: Answers,
): Pick<Endpoint, 'kubeconfig' | 'host' | 'port' | 'isPortShared'> | undefined {
  const files = filesIn(first, 'certificates')
  const all = [inKubernetes('admin.conf'), kubeletPaths.kubeconfig].flatMap((kubeconfig) => {
    const url = URL.parse(serverIn(files.get(kubeconfig)?.text) ?? '')
    return url ? { kubeconfig, host: bare(url.hostname), port: Number(url.port || 443) } : []
  })
  return all[0] && { ...all[0], isPortShared: all.at(-1)?.port === all[0].port }
}

const kubectlGet = (path: string, flags: Record<string, string | undefined>): string =>
  [
    'kubectl',
    ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
    '--request-timeout=3s',
    'get',
    `--raw=${path}`,
  ]
    .map(shellWord)
    .join(' ')

/** Hosts may lack curl and nc. */
const connect = (host: string, port: number | string, request = ''): string =>
  `timeout 2 bash -c 'exec 3<>"/dev/tcp/$1/$2" && { [ -z "$3" ] || { printf "$3" >&3; cat <&3; }; }' bash ${[host, String(port), request].map(shellWord).join(' ')}`

/** For a health check that needs no credentials. The apiserver ignores a password, without which kubectl would ask for one. */
const anonymousGet = (path: string, server: string): string =>
  kubectlGet(path, {
    kubeconfig: '/dev/null',
    server,
    'insecure-skip-tls-verify': 'true',
    username: 'none',
    password: 'none',
  })

function healthUrlOf(manifest: Manifest): string {
  const bound = flagOf(manifest, 'bind-address') ?? ''
  return `https://${isIPv4(bound) && bound !== '0.0.0.0' ? bound : '127.0.0.1'}:${portOf(manifest)}`
}

const configPath = '/api/v1/namespaces/kube-system/configmaps/kubeadm-config'

/** @param running the manifests of the pods that listen */
export function clusterFollowUps(
  first: Answers,
  running: readonly Manifest[],
  listeners: readonly Listener[],
): Probes {
  const [etcd, apiserver, ...controllers] = masterManifests.map((name) =>
    running.find(({ component }) => component === name),
  )
  const kubelet = listeners.find(({ program, address }) => program === 'kubelet' && address === '127.0.0.1')
  const [server, hasKubectl] = [serverOf(first), hasProgram(first, 'kubectl')]
  const metrics = URL.parse(flagOf(etcd, 'listen-metrics-urls')?.split(',')[0] ?? '')
  const path = (flag: string): string | undefined => onHost(flagOf(etcd, flag) ?? '', etcd?.mounts ?? [])
  const own = apiserver && healthUrlOf(apiserver)
  const ownGet = (path: string, kubeconfig: string): string =>
    kubectlGet(path, { kubeconfig, server: own, 'tls-server-name': 'kubernetes' })
  const client = URL.parse(flagOf(etcd, 'listen-client-urls')?.split(',')[0] ?? '')
  return {
    kubeletHealth: kubelet && connect(kubelet.address, kubelet.port, 'GET /healthz HTTP/1.0\\r\\n\\r\\n'),
    ...Object.fromEntries(
      controllers.map((one) => [
        `health ${one?.component}`,
        one && hasKubectl && anonymousGet('/healthz', healthUrlOf(one)),
      ]),
    ),
    anonymous: own && hasKubectl && anonymousGet('/readyz', own),
    etcdPort: client ? connect(bare(client.hostname), client.port) : undefined,
    etcdHealth:
      metrics?.protocol === 'http:' &&
      connect(bare(metrics.hostname), metrics.port, 'GET /health HTTP/1.0\\r\\n\\r\\n'),
    // The peer port answers without quorum. It offers HTTP/2, but does not speak it.
    etcdMembers:
      etcd &&
      hasKubectl &&
      `DISABLE_HTTP2=true ${kubectlGet('/members', {
        kubeconfig: '/dev/null',
        server: flagOf(etcd, 'initial-advertise-peer-urls')?.split(',')[0],
        'client-certificate': path('peer-cert-file'),
        'client-key': path('peer-key-file'),
        'certificate-authority': path('peer-trusted-ca-file'),
      })}`,
    apiserver: own && server && hasKubectl && ownGet('/readyz', server.kubeconfig),
    // Nodes may read it too, so the kubelet's answer tells a revoked admin.conf from an empty cluster.
    ownConfig:
      own &&
      hasKubectl &&
      server?.kubeconfig.endsWith('/admin.conf') &&
      `${ownGet(configPath, server.kubeconfig)} >/dev/null || ${ownGet(configPath, kubeletPaths.kubeconfig)} >/dev/null`,
    endpoint:
      server &&
      (hasKubectl
        ? kubectlGet('/readyz', { kubeconfig: server.kubeconfig })
        : connect(server.host, server.port)),
    resolved: server && !isIP(server.host) && `timeout 3 getent ahosts ${shellWord(server.host)}`,
  }
}

/** Empty if it has succeeded. */
export function errorOf(answer: Answer | undefined): string | undefined {
  if (!answer || answer.ok) return answer && ''
  const failed = answer.text.match(/(?<=\[-\])[\w/-]+/g)
  const last = answer.text
    .split('\n')
    .at(-1)
    ?.replace(/^bash: (line \d+: )?\S+: | - did you specify.*/, '')
  return failed ? `/readyz fails at ${failed.slice(0, 3).join(', ')}` : last?.slice(0, 300) || 'no response'
}

/** A client that a server rejects, or whose own files are unusable, learns nothing about its health. */
function readinessIn(...answers: (Answer | undefined)[]): string | undefined {
  const errors = answers.flatMap((answer) => errorOf(answer) ?? [])
  const own = errors.filter((error) => !/logged in|Unauthorized|Forbidden|x509|tls: |^error/.test(error))
  return own.includes('') ? '' : (own.find((error) => error.startsWith('/readyz')) ?? own[0])
}

/** Empty if it is ready, and undefined if that is unknown. */
export function readinessOf(link: string | undefined, answers: Answers): string | undefined {
  if (link === 'etcd') return etcdReadiness(answers)
  if (link === 'kube-apiserver') return readinessIn(answers.get('anonymous'), answers.get('apiserver'))
  if (link !== 'kubelet') return readinessIn(answers.get(`health ${link}`))?.replace('/readyz', '/healthz')
  const [, status] = /^HTTP\S+ (\d+)/.exec(textOf(answers, 'kubeletHealth')) ?? []
  return status === '200' ? '' : status === '500' ? '/healthz fails' : undefined
}

/** An apiserver that has just started forbids everything. */
const denialIn = (second: Answers): string | undefined =>
  second.get('apiserver')?.ok ? /\((NotFound|Forbidden)\)/.exec(textOf(second, 'ownConfig'))?.[1] : undefined

export const emptySignIn = (second: Answers): string | undefined =>
  second.get('ownConfig')?.ok ? undefined : denialIn(second)

function etcdReadiness(second: Answers): string | undefined {
  const answer = second.get('etcdHealth')
  const health = parseJson(/\{.*\}/.exec(answer?.text ?? '')?.[0] ?? '') as
    | { health?: unknown; reason?: unknown }
    | undefined
  return health
    ? health.health === 'true'
      ? ''
      : String(health.reason || 'unhealthy').slice(0, 200)
    : answer?.ok
      ? undefined
      : errorOf(answer)
}

/** @param own where this host's apiserver listens */
export function endpointIn(
  first: Answers,
  second: Answers,
  own: { addresses: readonly string[]; port: number | undefined },
): Endpoint | undefined {
  const server = serverOf(first)
  const resolved = second.has('resolved')
    ? linesOf(second, 'resolved').map((line) => line.replace(/\s.*/, ''))
    : undefined
  const addresses = isIP(server?.host ?? '') ? [server?.host ?? ''] : resolved && [...new Set(resolved)]
  const isOwn = server?.port === own.port && addresses?.every((one) => own.addresses.includes(one))
  const error = errorOf(second.get('endpoint'))
  // On a busy host, an apiserver's checks time out for one request and pass for the next.
  const isReady = isOwn && error?.startsWith('/readyz') && readinessOf('kube-apiserver', second) === ''
  const isTested = !!error || hasProgram(first, 'kubectl')
  const isRevoked = second.get('ownConfig')?.ok && denialIn(second) === 'Forbidden'
  return (
    server && {
      ...server,
      addresses,
      error: isReady ? '' : isTested ? error : undefined,
      ...(isRevoked && { isRevoked }),
    }
  )
}

type Member = Etcd['peers'][number]

/** etcd writes its members as the same JSON in its answers and in its database. */
const membersIn = (text: string): (Member & { isLearner: boolean })[] =>
  [
    ...text.matchAll(
      /"peerURLs":\["(https?:[^"]{1,300})"[^\]]{0,600}\](,"isLearner":true)?(?:,"name":"([\w.-]{0,253})")?/g,
    ),
  ].map(([, url, learner, name = '']) => ({
    name,
    address: bare(hostIn(url)),
    isLearner: !!learner,
  }))

const maxMembers = 12

/** Connects to each member. Without an answer from etcd, its database still has the members' addresses. */
export function memberFollowUps(second: Answers, dataFolder: string | undefined): Probes {
  const members = membersIn(textOf(second, 'etcdMembers')).slice(0, maxMembers)
  const pattern = '"peerURLs":\\[[^]]*\\](,"isLearner":true)?(,"name":"[^"]*")?'
  return {
    storedMembers:
      dataFolder &&
      members.length === 0 &&
      `LC_ALL=C timeout 2 grep -zaoE ${shellWord(pattern)} ${shellWord(dataFolder)}/member/snap/db | tr '\\0' '\\n' | sort -u | head -n 50`,
    ...Object.fromEntries(
      members.map(({ address }) => [
        `peer ${address}`,
        members.length > 1 && connect(address, ports.etcd.main.peer),
      ]),
    ),
  }
}

export function etcdMembersIn(etcd: Manifest | undefined, second: Answers): Pick<Etcd, 'members' | 'peers'> {
  const present = membersIn(textOf(second, 'etcdMembers')).slice(0, maxMembers)
  const initial = (flagOf(etcd, 'initial-cluster') ?? '')
    .split(',')
    .map((one) => ({ name: one.replace(/=.*/, ''), address: hostIn(one.replace(/^[^=]*=/, '')) }))
  const known = present.length > 0 ? present : [...membersIn(textOf(second, 'storedMembers')), ...initial]
  const peers = [...Map.groupBy(known, ({ address }) => address)].map(([address, same]) => ({
    address,
    name: same.find(({ name }) => name)?.name ?? '',
  }))
  const voters = present.filter(({ isLearner }) => !isLearner)
  return {
    members:
      voters.length > 0
        ? voters.map(({ name, address }) => ({
            name,
            address,
            error: errorOf(second.get(`peer ${address}`)) || undefined,
          }))
        : undefined,
    peers: peers.filter(({ address }) => /^\w[\w.:-]*$/.test(address)).slice(0, maxMembers),
  }
}
