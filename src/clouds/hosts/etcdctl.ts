import type { Host } from '../../hosts/host.ts'

export interface Member {
  /** Hexadecimal. */
  id: string
  /** Empty until it has started once. */
  name: string
  isLearner: boolean
  peerUrls: string[]
}

/**
 * Runs etcdctl inside the etcd container of a master that kubeadm made, because hosts usually have no etcdctl of their
 * own. kubeadm mounts the certificates at the same paths.
 */
const enter = `
pid=$(pgrep -o -x etcd) || { echo "etcd is not running on this host" >&2; exit 1; }
pki=/etc/kubernetes/pki/etcd
etcdctl() {
  nsenter --target "$pid" --mount -- etcdctl --endpoints=https://127.0.0.1:2379 --cacert=$pki/ca.crt \\
    --cert=$pki/healthcheck-client.crt --key=$pki/healthcheck-client.key "$@"
}
`

/** Runs a shell script that can use the function `etcdctl`. */
export async function withEtcdctl(
  host: Host,
  script: string,
  words: readonly string[] = [],
  timeoutMs = 20_000,
): Promise<string> {
  const { stdout } = await host.run(['sh', '-c', `${enter}${script}`, 'sh', ...words], { timeoutMs })
  return stdout
}

/** With hexadecimal IDs, the JSON of etcdctl 3.6 does not say which members are learners. */
export const etcdMembers = async (host: Host): Promise<Member[]> =>
  parseMemberList(await withEtcdctl(host, 'etcdctl member list'))

/** Each line has the ID, status, name, peer URLs, client URLs, and whether the member is a learner. */
export const parseMemberList = (text: string): Member[] =>
  text
    .split('\n')
    .filter(Boolean)
    .map((line) => {
      const [id = '', , name = '', peerUrls = '', , isLearner] = line.split(', ')
      return { id, name, isLearner: isLearner === 'true', peerUrls: peerUrls.split(',') }
    })

export const memberAt = (members: readonly Member[], address: string): Member | undefined =>
  members.find(({ peerUrls }) => peerUrls.some((url) => new URL(url).hostname === address))
