import { parse, stringify } from 'yaml'
import type { ClusterConfiguration } from '../../../src/clouds/hosts/cluster-configuration.ts'
import type { TestHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'

/** What the administrator of a kubeadm cluster does by hand, without Holdfast. */
export const sh = async ({ host }: TestHost, script: string, ...words: string[]): Promise<string> =>
  (await host.run(['sh', '-ec', script, 'sh', ...words], { timeoutMs: 120_000 })).stdout

export const kubectl = (master: TestHost, ...words: string[]): Promise<string> =>
  sh(master, 'kubectl --kubeconfig=/etc/kubernetes/admin.conf "$@"', ...words)

const configMap = ['--namespace=kube-system', 'configmap', 'kubeadm-config']

export async function editConfiguration(
  master: TestHost,
  edit: (configuration: ClusterConfiguration) => object,
): Promise<void> {
  const text = await kubectl(master, 'get', ...configMap, '--output=jsonpath={.data.ClusterConfiguration}')
  const data = { ClusterConfiguration: stringify(edit(parse(text))) }
  await kubectl(master, 'patch', ...configMap, '--type=merge', `--patch=${JSON.stringify({ data })}`)
}

export interface PodSpec {
  containers: [{ command: string[]; env?: object[]; volumeMounts: object[] }]
  volumes: object[]
}

export async function editManifest(
  master: TestHost,
  name: string,
  edit: (spec: PodSpec) => void,
): Promise<void> {
  const path = `/etc/kubernetes/manifests/${name}.yaml`
  const pod = parse(await master.host.readFile(path))
  edit(pod.spec)
  // kubelet would also start a temporary file in its own folder.
  await master.host.writeFile('/etc/kubernetes/next', stringify(pod))
  await sh(master, 'mv /etc/kubernetes/next "$1"', path)
}

/** Waits until these programs run with these flags, and the API answers. */
export const untilRunning = (master: TestHost, flags: Record<string, string>): Promise<unknown> =>
  eventually('the control plane has restarted', 180_000, async () => {
    for (const [program, flag] of Object.entries(flags))
      await sh(
        master,
        'tr "\\0" "\\n" <"/proc/$(pgrep -o -x "$1")/cmdline" | grep -qxF -e "$2"',
        program,
        flag,
      )
    await kubectl(master, 'get', '--raw=/readyz')
  })

export async function setNodeIp(master: TestHost, address: string): Promise<void> {
  const script = `sed -i "s/--node-ip=[0-9.]*/--node-ip=$1/" /var/lib/kubelet/kubeadm-flags.env; systemctl restart kubelet`
  await sh(master, script, address)
  const field = '{.status.addresses[?(@.type=="InternalIP")].address}'
  await kubectl(master, 'wait', `node/${master.name}`, `--for=jsonpath=${field}=${address}`, '--timeout=90s')
}

const files = `
find /etc /var/lib/holdfast /var/lib/kubelet/config.yaml -type f -exec sha256sum {} + 2>/dev/null | sort
ls -d /var/lib/etcd /tmp/tmp.* 2>/dev/null || :`

/** Everything that a conversion would change: files of hosts, kubeadm's ConfigMaps, labels and taints. */
export const stateOf = (master: TestHost, hosts: readonly TestHost[]): Promise<string[]> =>
  Promise.all([
    ...hosts.map((host) => sh(host, files)),
    kubectl(
      master,
      'get',
      'configmaps,nodes',
      '--namespace=kube-system',
      '--output=custom-columns=:data,:metadata.labels,:spec.taints',
    ),
  ])
