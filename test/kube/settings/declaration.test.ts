import { expect, test } from 'vitest'
import { userDataFor } from '../../../src/core/plan/machine-settings.ts'
import { parseDocuments } from '../../../src/spec/parse.ts'
import { changedSettings, fingerprintOf, settingsOfGroup } from '../../../src/spec/settings/of-group.ts'
import { declared, fileWith, load } from './support.ts'

const flag = (name: string, value: unknown = 'x') => ({ extraArgs: { [name]: value } })
const oidc = { issuerUrl: 'https://id.example.com', clientId: 'k' }

test.each([
  [{ apiServer: flag('etcd-servers') }, 'apiServer.extraArgs[0].name'],
  [{ apiServer: flag('etcd_servers') }, 'apiServer.extraArgs[0].name'],
  [{ apiServer: flag('oidc-client-id') }, 'apiServer.extraArgs[0].name'],
  [{ apiServer: flag('--v') }, 'apiServer.extraArgs[0].name'],
  [{ apiServer: flag('v', 'a\n--help') }, 'apiServer.extraArgs[0].value'],
  [{ apiServer: flag('authorization-mode', 'RBAC') }, 'apiServer.extraArgs[0].value'],
  [{ apiServer: flag('authorization_mode', 'AlwaysAllow') }, 'apiServer.extraArgs[0].value'],
  [{ apiServer: flag('api-audiences', 'vault') }, 'apiServer.extraArgs[0].value'],
  [
    { podSecurity: 'restricted', apiServer: flag('admission-control-config-file') },
    'apiServer.extraArgs[0].name',
  ],
  [{ files: [{ path: '/etc/key', content: { fromEnv: 'KEY' } }] }, 'files[0]'],
  [{ scheduler: flag('leader-elect', false) }, 'scheduler.extraArgs[0].name'],
  [{ etcd: flag('force-new-cluster') }, 'etcd.extraArgs[0].name'],
  [{ etcd: flag('quota-backend-bytes') }, 'etcd.extraArgs[0].name'],
  [{ kubeletExtraArgs: { v: '1 --port=0' } }, 'kubeletExtraArgs[0].value'],
  [{ kubelet: { staticPodPath: '/x' } }, 'kubelet.staticPodPath'],
  [{ kubelet: { kind: 'KubeProxyConfiguration' } }, 'kubelet.kind'],
  [{ kubeProxy: { mode: 'ipvs' } }, 'kubeProxy.mode'],
  [{ sysctls: { 'vm.swappiness': 1 } }, 'sysctls["vm.swappiness"]'],
  [{ sysctls: { 'net.ipv4.ip_forward': 0 } }, 'sysctls["net.ipv4.ip_forward"]'],
  [{ files: [{ path: '/etc/x/../kubernetes/pki/ca.key', content: '' }] }, 'files[0].path'],
  [{ files: [{ path: '/etc/kubernetes/manifests', content: '' }] }, 'files[0].path'],
  [{ files: [{ path: '/etc/x', content: '', mode: '999' }] }, 'files[0].mode'],
  [{ bootScripts: [{ name: '../x', script: '' }] }, 'bootScripts[0].name'],
  [{ oidc: { ...oidc, issuerUrl: 'http://id.example.com' } }, 'oidc.issuerUrl'],
  [{ oidc: { ...oidc, ca: 'ca.pem' } }, 'oidc.ca'],
  [{ auditPolicy: { rules: [{ level: 'None', user: ['me'] }] } }, 'auditPolicy'],
  [{ registries: [{ name: '../x' }] }, 'registries[0].name'],
  [{ registries: [{ name: '*', username: 'u', password: { fromEnv: 'X' } }] }, 'registries[0].password'],
  [{ httpProxy: { url: 'http://p', username: 'u' } }, 'httpProxy'],
])('%j is refused at its own line', (spec, path) => {
  const { declaration, problems } = load(spec)

  expect(declaration).toBeUndefined()
  expect(problems.map((one) => one.path.replace(/^(cluster\.)?spec\./, ''))).toEqual([path])
  expect(problems[0].line).toBeGreaterThan(5)
})

test.each([
  { httpProxy: { url: 'http://me:hunter2@proxy' } },
  { httpProxy: { url: 'http://proxy', username: 'me', password: 'hunter2' } },
  { registries: [{ name: 'docker.io', mirrors: [{ url: 'https://me:hunter2@mirror' }] }] },
])('a password in the declaration is refused, and not repeated: %j', (spec) => {
  const { declaration, problems } = load(spec)

  expect(declaration).toBeUndefined()
  expect(JSON.stringify(problems)).not.toContain('hunter2')
})

test("both of kubeadm's forms of flags mean the same, and a relative path begins at the declaration", () => {
  const files = [{ path: '/etc/x', content: { fromFile: '../secrets/x' }, roles: ['node'] }]

  const [map, list] = [{ v: 3 }, [{ name: 'v', value: '3' }]].map((extraArgs) =>
    declared({ apiServer: { extraArgs }, files }),
  )

  expect(map).toEqual(list)
  expect(map.cluster.spec.files[0].content).toEqual({ fromFile: '/secrets/x' })
})

test("a group's settings lie on top of the cluster's, and workers get nothing of the control plane", () => {
  const { cluster, groups } = declared(
    {
      apiServer: flag('token-auth-file', '/etc/tokens'),
      kubelet: { maxPods: 50, evictionHard: { 'memory.available': '1Gi', 'nodefs.available': '5%' } },
      files: ['/etc/tokens', '/etc/motd', '/etc/issue'].map((path) => ({ path, content: 'all' })),
    },
    {
      kubelet: { evictionHard: { 'memory.available': '2Gi' } },
      files: [{ path: '/etc/motd', content: 'own' }],
    },
  )

  expect(settingsOfGroup(cluster, groups[0]).files).toHaveLength(3)
  expect(settingsOfGroup(cluster, groups[1])).toEqual({
    kubelet: { maxPods: 50, evictionHard: { 'memory.available': '2Gi', 'nodefs.available': '5%' } },
    files: [
      { path: '/etc/issue', content: 'all' },
      { path: '/etc/motd', content: 'own' },
    ],
  })
})

test('only the machines that a setting concerns become outdated', () => {
  const [before, after] = [
    declared({ kubelet: { maxPods: 50 } }),
    declared({ kubelet: { maxPods: 50 }, oidc }),
  ]

  const changed = before.groups.map((group) =>
    changedSettings(fingerprintOf(before, group), fingerprintOf(after, group)),
  )

  expect(changed).toEqual([['oidc'], []])
})

test('without settings, user data is as in earlier releases', () => {
  const declaration = declared({ kubelet: {}, files: [] })

  expect(userDataFor(declaration, declaration.groups[1], 'a').settings).toEqual({
    nodeLabels: {},
    taints: [],
  })
})

test('in an editor, a relative path begins in the current folder', () => {
  const text = fileWith({ trustedCas: [{ fromFile: 'ca.pem' }] })

  const { documents } = parseDocuments([{ text, file: '/tmp/edit/try.yaml' }], { isTemporary: true })

  expect(documents[0].spec.trustedCas).toEqual([{ fromFile: `${process.cwd()}/ca.pem` }])
})
