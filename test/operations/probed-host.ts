const now = Math.floor(Date.now() / 1000)
const ago = (seconds: number): string => new Date((now - seconds) * 1000).toISOString()

/** The keys are parts of the probes' commands. One that begins with a path is a file that such a probe prints. */
export const masterOutputs = (): Record<string, string> => ({
  'date +%s': String(now),
  'uname -n': 'a',
  '/sys/fs/cgroup': 'tmpfs',
  'ss -Hltnp': 'LISTEN 0 4096 127.0.0.1:10259 0.0.0.0:* users:(("kube-scheduler",pid=7,fd=3))',
  'property=Id,LoadState,ActiveState': `Id=kubelet.service\nLoadState=loaded\nActiveState=activating\nSubState=auto-restart

Id=containerd.service\nLoadState=loaded\nActiveState=active`,
  'systemctl cat kubelet 2>/dev/null | sed -E': 'ExecStart=/usr/bin/kubelet --config=/c.yaml',
  '--unit=kubelet': `${now - 3}.1 a kubelet[9]: E0101 00:00:00 9 run.go:1] "command failed" err="cannot parse open-sesame"`,
  '/etc/kubernetes/manifests/etcd.yaml': `kind: Pod
metadata: { name: etcd }
spec:
  volumes: [{ name: data, hostPath: { path: /data, type: Directory } }]
  containers:
    - name: etcd
      image: etcd:3.6.0
      command: [etcd, --data-dir=/var/lib/etcd, "--initial-cluster=a=https://10.0.0.1:2380", --key-file=/var/lib/etcd/key]
      env: [{ name: DB_PASSWORD, value: hunter2hunter2 }]
      volumeMounts: [{ name: data, mountPath: /var/lib/etcd }]`,
  '/var/log/pods/kube-system_etcd-a_0f/etcd/5.log': `${ago(200)} stderr F {"level":"fatal","msg":"cannot use hunter2hunter2 or open-sesame \u001b[2J"}`,
  '/etc/fstab': '3 /swap.img none swap 0\n4 - /data ext4 0',
  'grep -zaoE': '"peerURLs":["https://10.0.0.2:2380"],"name":"b"',
})

function outputOf(command: string, outputs: Record<string, string>): string {
  const printed = (prefix: string): string =>
    Object.entries(outputs)
      .filter(([path]) => path.startsWith(prefix))
      .map(([path, text]) => `${now - 900} ${Buffer.from(text).toString('base64')} ${path}`)
      .join('\n')
  if (command.includes('date +%s'))
    return [outputs['date +%s'], 0, outputs['/sys/fs/cgroup'], 0, ''].join('\0')
  if (command.startsWith('for f in /etc/kubernetes/manifests/*')) return printed('/etc/kubernetes/manifests/')
  const [, pod] = /\/var\/log\/pods\/\*_([\w-]+)-\*/.exec(command) ?? []
  if (pod) return printed(`/var/log/pods/kube-system_${pod}-`)
  return Object.entries(outputs).find(([part]) => command.includes(part))?.[1] ?? ''
}

/** Answers the probes of a diagnosis. All others succeed without output. */
export const hostWith = (outputs: Record<string, string>) => ({
  name: 'a',
  run: async ([_sh, _c, _script, _name, ...commands]: string[]) => ({
    stdout: commands
      .map((one, at) => `${at} ${Buffer.from(`${outputOf(one, outputs)}\nexit 0`).toString('base64')}`)
      .join('\n'),
  }),
})

export const logLine = (seconds: number, text: string): string => `${ago(seconds)} stderr F ${text}`
