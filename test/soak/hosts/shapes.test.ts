import { chmod, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import type { Problem } from '../../../src/base/errors.ts'
import {
  editConfiguration,
  editManifest,
  kubectl,
  sh,
  stateOf,
  untilRunning,
} from '../../e2e/support/administrator.ts'
import { get, type Target, targetIn } from '../../e2e/support/client.ts'
import { convertTo, expectReporting, hostBed, watchForOutage } from '../../e2e/support/host-bed.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { restartHost } from '../../e2e/support/ssh-hosts.ts'

/** One kubeadm cluster goes through shapes that test/e2e/hosts.test.ts lacks. `convert --undo` makes room for the next one. */
const bed = hostBed('abcd')
const { start, run, host } = bed
let old: Target

const convert = convertTo('abc')
const undo = ['host', 'convert', 'shop', '--undo', '--yes']
const state = () => stateOf(host('a'), bed.hosts)
const onAll = (script: string) => Promise.all(bed.hosts.map((one) => sh(one, script)))

beforeAll(async () => {
  await onAll(`echo '${host('a').address} host-a.example.com host-a nfs' >>/etc/hosts`)
  const kubeconfig = await kubeadmCluster(bed.hosts, { endpoint: 'host-a' })
  await host('b').host.writeFile('/etc/kubernetes/admin.conf', kubeconfig)
  old = { ...targetIn(kubeconfig), server: `https://${host('a').address}:6443`, servername: 'host-a' }
})

/** Issues certificates of the first master again, as its administrator would. */
const reissue = (names: string, change: (configuration: string) => string) =>
  host('a')
    .host.readFile('/root/kubeadm.yaml')
    .then(async (text) => {
      await host('a').host.writeFile('/root/changed.yaml', change(text))
      await sh(host('a'), names)
    })

test('a master with expired certificates is adopted through an alias of SSH', async () => {
  const folder = await bed.newFolder()
  await writeFile(
    join(folder, 'config'),
    `Host boss\n HostName ${host('a').address}\n User admin\n IdentityFile ${host('a').ssh.identityFile}\n`,
  )
  // ssh does not look for its configuration in $HOME.
  await writeFile(join(folder, 'ssh'), `#!/bin/sh\nexec /usr/bin/ssh -F ${folder}/config "$@"\n`)
  await chmod(join(folder, 'ssh'), 0o755)
  bed.env = { PATH: `${folder}:${process.env.PATH}` }
  await reissue(
    'for name in apiserver admin.conf scheduler.conf; do kubeadm certs renew $name --config /root/changed.yaml; done; sleep 2',
    (text) => text.replace('"kind":"ClusterConfiguration"', '$&,"certificateValidityPeriod":"1s"'),
  )
  const adopt = ['host', 'adopt', 'boss', '--name=shop', '--accept-new-host-keys']

  expect(await start(adopt)).toMatchObject({ code: 0, said: expect.stringContaining('have expired') })
  const said = await run([...adopt, '--renew-certificates'])

  expect(said.match(/ yes$/gm)).toHaveLength(4)
  await bed.validateAdopted('--quick', '--wait=2m')
  // Undoing a conversion would remove these files too.
  await sh(host('a'), 'rm -r /opt/holdfast')
})

test('closed ports and other files are refused, and nothing changes', async () => {
  for (const letter of 'ab')
    await sh(
      host(letter),
      `nft 'add table ip closed; add chain ip closed in { type filter hook input priority 0; }; add rule ip closed in tcp dport 2380 reject'`,
    )
  // Node cannot copy such a file.
  await sh(host('a'), 'mkfifo /etc/kubernetes/pipe')
  await host('a').host.writeFile(
    '/etc/policy/audit.yaml',
    'apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: None}]',
  )
  await host('c').host.writeFile('/etc/policy/audit.yaml', 'its own')
  await editManifest(host('a'), 'kube-apiserver', ({ containers: [main], volumes }) => {
    main.command.push(
      '--audit-log-path=-',
      '--audit-policy-file=/etc/policy/audit.yaml',
      '--anonymous-auth=false',
    )
    main.volumeMounts.push({ name: 'mine', mountPath: '/etc/policy', readOnly: true })
    volumes.push({ name: 'mine', hostPath: { path: '/etc/policy' } })
    for (const probe of ['livenessProbe', 'readinessProbe', 'startupProbe'])
      main[probe] = { tcpSocket: { port: 6443 } }
  })
  await untilRunning(host('a'), { 'kube-apiserver': '--anonymous-auth=false' })
  const before = await state()

  const preview = await start([...convert.filter((word) => word !== '--yes'), '--output=json'])
  const { problems }: { problems: Problem[] } = JSON.parse(preview.out)
  const { code, said } = await start(convert)

  expect(problems.filter(({ severity }) => severity === 'error').map(({ message }) => message)).toEqual([
    expect.stringMatching(/differ on host-c: \/etc\/policy\/audit.yaml/),
    expect.stringMatching(/host-a cannot reach host-b on TCP port 2380/),
    expect.stringMatching(/host-b cannot reach host-a on TCP port 2380/),
    expect.stringMatching(/host-c cannot reach host-a on TCP port 2380/),
    expect.stringMatching(/host-c cannot reach host-b on TCP port 2380/),
  ])
  expect([preview.code, code], said).toEqual([2, 2])
  expect(await state()).toEqual(before)
  for (const letter of 'ab') await sh(host(letter), 'nft delete table ip closed')
  await sh(host('c'), 'rm -r /etc/policy')
})

test.each(['use-endpoint', 'replicating data to host-c'])(
  "the endpoint is a node's name; a conversion that was killed at %s is undone",
  async (text) => {
    const before = await state()
    const expectNoOutage = await watchForOutage(old)

    await bed.killAt(convert, text)

    expect(await onAll('getent hosts nfs host-a')).toEqual(
      bed.hosts.map(() => expect.stringContaining(host('a').address)),
    )

    await run(undo)

    await expectNoOutage()
    expect(await state()).toEqual(before)
    await expectReporting(old)
    expect(await start(undo)).toMatchObject({ code: 2 })
  },
)

test('the endpoint is a name with another port, the certificate has later names, and anonymous requests are off', async () => {
  const lb = 'lb.example.com'
  await onAll(`echo '${host('a').address} ${lb}' >>/etc/hosts`)
  await editConfiguration(host('a'), (one) => ({ ...one, controlPlaneEndpoint: `${lb}:8443` }))
  await reissue(
    'rm /etc/kubernetes/pki/apiserver.crt /etc/kubernetes/pki/apiserver.key; kubeadm init phase certs apiserver --config /root/changed.yaml',
    (text) =>
      text.replace(
        '"kind":"ClusterConfiguration"',
        `$&,"apiServer":{"certSANs":["${lb}","later.example.com"]}`,
      ),
  )
  const expectNoOutage = await watchForOutage(old)

  await run(convert)

  await expectNoOutage()
  await sh(host('c'), 'pgrep -f -- "kube-[a]piserver.*audit-policy-file.*anonymous-auth=false"')
  const taints = await kubectl(host('a'), 'get', 'nodes', '--output=jsonpath={.items[*].spec.taints[*].key}')
  expect(taints.match(/control-plane/g)).toHaveLength(3)
  await Promise.all(bed.hosts.map((one) => restartHost(bed.home, one)))
  await expectReporting(old)
  await run(['validate', 'cluster', 'shop', '--quick', '--wait=3m'])
  for (const { address } of [...'abc'].map(host))
    for (const servername of [lb, 'later.example.com', 'host-a'])
      await get({ ...old, server: `https://${address}:6443`, servername }, '/version')
})
