import { kubeletCertificateFix } from './certificates.ts'
import { hostOf } from './credentials.ts'
import { clear, restarts, storedKubeletConfigFix } from './edits.ts'
import type { ExaminedHost, Facts } from './facts.ts'
import { append, type Fix, inOrder, into, noLoss, printLines, shellWord, sudo } from './finding.ts'
import { canSign, kubeadmPhase, pki } from './kubeadm.ts'
import { servesApi } from './links.ts'
import { fileAt, folderOf, realPath, settingOf } from './settings.ts'
import { rotatedCertificate } from './usual.ts'
import type { Violation } from './violation.ts'

/** How to make each of a node's files again, if no copy is left. */

interface Lack extends Violation {
  host: ExaminedHost
  facts: Facts
  /** The commands that move aside whatever is at a path. */
  clear(path: string): string[]
}

type Recipe = (lack: Lack, ...parts: string[]) => Fix | undefined

const keyIdAt = (host: ExaminedHost, path: string): string | undefined => fileAt(host, path)?.keyIds?.[0]

const leaf: Recipe = ({ host, clear }, base = '') => {
  const name = base.replace('/', '-')
  if (!canSign(host, name.includes('etcd') ? 'etcd/ca' : name.startsWith('front') ? 'front-proxy-ca' : 'ca'))
    return undefined
  const address = name.startsWith('etcd') ? host.etcd?.address.replaceAll(/[[\]]/g, '') : undefined
  const [old] = fileAt(host, `${pki}/${base}.crt`)?.certificates ?? []
  const isOld = old?.subject.includes(name === 'apiserver' ? 'CN=kube-apiserver' : `CN=${host.name}`)
  const urls = host.settings.flatMap(({ key, value }) =>
    key === (name === 'apiserver' ? 'server' : '--etcd-servers') ? (hostOf(value?.split(',')[0]) ?? []) : [],
  )
  const stored = name === 'apiserver' ? (host.history?.cluster?.names ?? []) : []
  const names = name.endsWith('client')
    ? []
    : [...new Set([...(isOld ? (old?.names ?? []) : []), ...stored, ...urls])]
  return {
    advice: "Let kubeadm issue the certificate and its key again, with the cluster's CA.",
    commands: [
      ...['crt', 'key'].flatMap((ending) => clear(`${pki}/${base}.${ending}`)),
      kubeadmPhase(host, ['certs', name], { address, names }),
    ],
    cost:
      name.endsWith('client') || isOld
        ? noLoss
        : "Names that only the old certificate had, and not kubeadm's configuration, are lost.",
  }
}

const kubeconfig: Recipe = ({ host, facts, clear, path }, name = '') => {
  if (name === 'kubelet') return kubeletCertificateFix(host, facts)
  if (!canSign(host, 'ca')) return undefined
  return {
    advice: "Let kubeadm write it again, with the cluster's CA.",
    commands: [...clear(realPath(path)), kubeadmPhase(host, ['kubeconfig', name])],
    cost: 'Your own changes to the file, such as another server or CA, are lost.',
  }
}

const neverReplace: Fix = {
  advice:
    'Copy it from another master or a backup. Do not generate a new one: existing certificates or tokens would stop working.',
  commands: [],
  cost: noLoss,
}

/** Go compares names byte for byte, and writes them as PrintableString. */
const opensslConfig = ['[req]', 'distinguished_name=name', 'string_mask=nombstr', '[name]']

/** A certificate with the same key and subject is the same CA. Kubeconfigs hold the original of the cluster's. */
const authority: Recipe = ({ host, clear, path, accepts }, base = '') => {
  const embedded = host.paths.find(
    (one) =>
      base === 'ca' &&
      one.path.endsWith('#certificate-authority-data') &&
      one.certificates?.length === 1 &&
      accepts(one),
  )
  if (embedded) {
    const extract = sudo('sed', '-n', 's/.*certificate-authority-data: *//p', realPath(embedded.path))
    return {
      advice: `Take it from ${realPath(embedded.path)}.`,
      commands: [...clear(path), into(path, `${extract} | base64 -d`, '644')],
      cost: noLoss,
    }
  }
  const keyId = keyIdAt(host, `${pki}/${base}.key`)
  const subject = host.paths
    .flatMap(({ certificates = [] }) => certificates)
    .find(({ signedBy, issuer }) => keyId && signedBy.includes(keyId) && /^CN=[\w-]+$/.test(issuer))?.issuer
  if (!subject) return neverReplace
  const extensions = [
    'basicConstraints=critical,CA:TRUE',
    'keyUsage=critical,digitalSignature,keyEncipherment,keyCertSign',
  ]
  const request = sudo(
    ...['openssl', 'req', '-config', '/dev/stdin', '-x509', '-new', '-days', '3650', '-subj', `/${subject}`],
    ...['-key', `${pki}/${base}.key`, '-out', path, ...extensions.flatMap((one) => ['-addext', one])],
  )
  return {
    advice:
      "Copy it from another master or a backup, or sign it again with the CA's own key and name, as here.",
    commands: [...clear(path), `${printLines(opensslConfig)} | ${request}`],
    cost: `${noLoss} Its certificates stay valid.`,
  }
}

const publicKey = `${sudo('openssl', 'pkey', '-pubout', '-in', `${pki}/sa.key`)}`

const tokenKey: Recipe = ({ host, facts, clear, path }, ending) => {
  if (ending === 'pub' && keyIdAt(host, `${pki}/sa.key`))
    return {
      advice: 'Derive it from sa.key.',
      commands: [...clear(path), into(path, publicKey)],
      cost: 'Tokens that an earlier key has signed stop working, if the file listed one.',
    }
  const isAlone = facts.hosts.length + facts.absent.length === 1 && (host.etcd?.peers.length ?? 2) <= 1
  if (ending === 'pub' || !isAlone || !keyIdAt(host, `${pki}/sa.pub`)) return neverReplace
  return {
    advice: 'Restore it from a backup. Otherwise add a new key, and keep the old public key, as here.',
    commands: [
      ...clear(path),
      sudo('openssl', 'genrsa', '-out', path, '2048'),
      append(`${pki}/sa.pub`, publicKey),
    ],
    cost: 'Existing tokens stay valid. A system outside the cluster that verifies tokens needs the new public key.',
  }
}

const kubeletConfig: Recipe = ({ host, facts, clear, path }) => {
  const stored = storedKubeletConfigFix(host, path)
  const isApiUp = facts.hosts.some(servesApi) && host.endpoint?.error === ''
  const get = sudo(
    ...['kubectl', `--kubeconfig=${host.endpoint?.kubeconfig}`, '--namespace=kube-system'],
    ...['get', 'configmap', 'kubelet-config', '--output=jsonpath={.data.kubelet}'],
  )
  if (stored || !isApiUp) return stored
  return {
    advice: 'Restore it from the kubelet-config ConfigMap.',
    commands: [...clear(path), into(path, get, '644')],
    cost: 'Settings that only this node had are lost.',
  }
}

const selfSigned: Recipe = ({ host, clear, path }) =>
  host.settings.some((one) => one.path === path && one.line)
    ? undefined
    : {
        advice: 'Move it aside. The kubelet then signs a new one.',
        commands: ['crt', 'key'].flatMap((ending) => clear(path.replace(/\w+$/, ending))),
        cost: 'If you had replaced it with your own, clients that verify the kubelet fail.',
      }

const resolver: Recipe = ({ clear, path }) => ({
  advice:
    'Start the resolver that writes it, or put your name servers into it. Until then, an empty file lets pods start.',
  commands: [...clear(path), sudo('touch', path)],
  cost: 'Neither the host nor its pods resolve outside names until it lists a name server.',
})

const hostsFile: Recipe = ({ clear, path }) => ({
  advice: 'Write it again.',
  commands: [...clear(path), into(path, printLines(['127.0.0.1 localhost', '::1 localhost']), '644')],
  cost: 'Its other entries are lost.',
})

/**
 * containerd would collect every image that its new database does not list. Containers outlive it, and the kubelet
 * would start each of them a second time, on the same volumes.
 */
const runtimeData: Recipe = ({ host, setting }) => {
  const root = settingOf(host, 'runtime', 'root')?.path ?? folderOf(folderOf(setting.path ?? ''))
  return {
    advice:
      'Move the whole directory aside, so that containerd starts empty, and the old images stay on the disk. If the last command prints process IDs, containers still run, and it starts nothing: reboot the host then.',
    commands: [
      sudo('systemctl', 'stop', 'kubelet', 'containerd'),
      sudo('mkdir', '-p', `${root}/before-fix`),
      inOrder([
        sudo('sh', '-c', `mv --backup=t ${shellWord(root)}/io.containerd.* ${shellWord(root)}/before-fix`),
        sudo('sh', '-c', '! pgrep -x containerd-shim'),
        ...restarts(host, ['runtime']),
      ]),
    ],
    cost: "containerd forgets all images and containers, also those that Docker keeps there, and every pod on this host restarts. A host that cannot pull needs its images imported again. etcd's data and volumes stay.",
  }
}

const recipes: [RegExp, Recipe][] = [
  [
    /^\/etc\/kubernetes\/pki\/(apiserver(?:-\w+-client)?|front-proxy-client|etcd\/(?:server|peer))\.(?:crt|key)$/,
    leaf,
  ],
  [/^\/etc\/kubernetes\/(admin|kubelet|controller-manager|scheduler)\.conf(?:#|$)/, kubeconfig],
  [/^\/etc\/kubernetes\/pki\/((?:etcd\/|front-proxy-)?ca)\.crt$/, authority],
  [/^\/etc\/kubernetes\/pki\/(?:etcd\/|front-proxy-)?ca\.key$/, () => neverReplace],
  [/^\/etc\/kubernetes\/pki\/sa\.(key|pub)$/, tokenKey],
  [/^\/var\/lib\/kubelet\/config\.yaml$/, kubeletConfig],
  [/\/pki\/kubelet\.(?:crt|key)$/, selfSigned],
  [/^\/etc\/resolv\.conf$/, resolver],
  [/^\/etc\/hosts$/, hostsFile],
  [/\/io\.containerd\.[\w.]+\/meta(?:data)?\.db$/, runtimeData],
]

export function recipeFor(host: ExaminedHost, facts: Facts, violation: Violation): Fix | undefined {
  const { path } = violation
  if (path === rotatedCertificate) return kubeletCertificateFix(host, facts)
  const { reinstall } = fileAt(host, path) ?? {}
  if (reinstall)
    return {
      advice: 'Install its package again, in the same version.',
      commands: [sudo(...reinstall)],
      cost: noLoss,
    }
  for (const [pattern, make] of recipes) {
    const match = pattern.exec(path)
    if (match) return make({ ...violation, host, facts, clear: (one) => clear(host, one) }, ...match.slice(1))
  }
  return undefined
}
