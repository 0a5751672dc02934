import { expect, test } from 'vitest'
import { decisiveLine } from '../../../src/agent/settings/log-tail.ts'
import { componentChange } from '../../../src/kube/settings/component.ts'
import { changePod, flagsAndMounts } from '../../../src/kube/settings/static-pod.ts'

const pod = {
  spec: {
    containers: [
      {
        command: [
          'kube-apiserver',
          '--v=1',
          '--authorization-mode=Node,RBAC',
          '--enable-admission-plugins=NodeRestriction,EventRateLimit',
          '--feature-gates=A=true,B=true',
        ],
        volumeMounts: [{ name: 'certs', mountPath: '/etc/ssl/certs' }],
      },
    ],
    volumes: [{ name: 'certs', hostPath: { path: '/etc/ssl/certs' } }],
  },
}
const args = (flags: object) => ({
  extraArgs: Object.entries(flags).map(([name, value]) => ({ name, value })),
})

function changed(settings: object, base: object = {}) {
  const change = componentChange(
    'apiServer',
    { settings, texts: {} },
    { ...flagsAndMounts(pod), kubernetesVersion: '1.36.3', ...base },
  )
  const result = changePod(pod, change)
  const { mounts } = flagsAndMounts(result)
  const files = Object.fromEntries(
    change.files.map(({ path, content }) => [path.split('/').at(-1), JSON.parse(content)]),
  )
  return {
    flags: result.spec.containers[0].command.slice(1),
    mounts: mounts.map(({ hostPath }) => hostPath),
    files,
  }
}

test('a flag replaces the present one, but plugins and gates are added', () => {
  const apiServer = args({
    v: '$(HOME)',
    'enable-admission-plugins': 'AlwaysPullImages',
    'disable-admission-plugins': 'EventRateLimit',
    'feature-gates': 'C=false',
  })

  expect(changed({ apiServer, featureGates: { B: false, C: true } }).flags).toEqual([
    '--authorization-mode=Node,RBAC',
    '--v=$$(HOME)',
    '--enable-admission-plugins=NodeRestriction,AlwaysPullImages',
    '--disable-admission-plugins=EventRateLimit',
    '--feature-gates=A=true,B=false,C=false',
  ])
})

test('a declared file that a flag names is mounted, unless it is visible already', () => {
  const files = ['/etc/authz.yaml', '/etc/ssl/certs/x.pem', '/etc/motd'].map((path) => ({
    path,
    content: '',
  }))

  const { flags, mounts } = changed({
    files,
    apiServer: args({ 'authorization-config': files[0].path, 'x-ca': files[1].path }),
  })

  expect(mounts).toEqual(['/etc/ssl/certs', '/etc/authz.yaml'])
  expect(flags.join()).not.toContain('authorization-mode')
})

test('OIDC keeps what the present configuration has, and uses the version that the apiserver knows', () => {
  const oidc = { issuerUrl: 'https://id', clientId: 'k' }
  const authentication = 'anonymous: {enabled: false}\njwt: [{issuer: {url: "https://other"}}]'

  const file = changed({ oidc }, { authentication, kubernetesVersion: '1.32.0' }).files['authentication.json']

  expect(file).toMatchObject({
    apiVersion: 'apiserver.config.k8s.io/v1beta1',
    anonymous: { enabled: false },
    jwt: [
      { issuer: { url: 'https://other' } },
      { claimMappings: { username: { claim: 'sub', prefix: 'https://id#' } } },
    ],
  })
})

test('an audit policy brings a log with it if there is none', () => {
  const auditPolicy = { rules: [{ level: 'Metadata' }] }

  expect(changed({ auditPolicy }).mounts).toContain('/var/log/kubernetes')
  expect(changed({ auditPolicy, apiServer: args({ 'audit-log-path': '-' }) }).mounts).not.toContain(
    '/var/log/kubernetes',
  )
})

test.each([
  [
    [
      'I0101 00:00:00.000000 1 x.go:1] Version',
      'E0101 00:00:00.1 1 run.go:72] "command failed" err="open \\"x\\": no"',
      '',
    ],
    'open "x": no',
  ],
  [
    ['flag provided but not defined: -nope', 'Usage:', '  etcd [flags]'],
    'flag provided but not defined: -nope',
  ],
  [
    ['{"level":"warn","ts":"t","msg":"failed to verify flags","error":"too short"}'],
    'failed to verify flags: too short',
  ],
  [['one', 'two', ' '], 'two'],
])('the decisive line of %j', (lines, expected) => {
  expect(decisiveLine(lines)).toBe(expected)
})
