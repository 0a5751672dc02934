import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { call, ensure, get, nodes, targetOf } from '../../e2e/support/client.ts'
import { askJson, holdfast, mustRun, startHoldfast } from '../../e2e/support/holdfast.ts'
import { watchForOutage } from '../../e2e/support/host-bed.ts'
import { mustKubectl } from '../../e2e/support/kubectl.ts'
import { cloud, inside, inventory, machinesOf } from '../../e2e/support/machines.ts'
import { base, clusterName, transcript } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { passwords, startCompany } from './company.ts'

const limitMs = 890_000
const timeout = 900_000
const roll = ['rolling-update', 'cluster', clusterName, '--yes']
const target = () => targetOf(clusterName)
const idsOf = async (role) => (await machinesOf(role)).map(({ id }) => id)
let company: Awaited<ReturnType<typeof startCompany>>

/** @param changes values by their dotted path in the cluster's spec */
async function declare(changes: Record<string, unknown>, ofWorkers: object = {}): Promise<void> {
  const documents = parseAllDocuments(await mustRun(['get', 'cluster', clusterName, '-o', 'yaml']))
  for (const [path, value] of Object.entries(changes)) {
    const parts = ['spec', ...path.split('.')]
    if (value === undefined) documents[0].deleteIn(parts)
    else documents[0].setIn(parts, value)
  }
  const workers = documents.find((one) => one.getIn(['spec', 'role']) === 'node')
  for (const [name, value] of Object.entries(ofWorkers)) workers.setIn(['spec', name], value)
  writeFileSync(join(base, 'cluster.yaml'), documents.join(''))
  await mustRun(['replace', '-f', join(base, 'cluster.yaml')])
}

async function runs(name: string, image: string): Promise<void> {
  const spec = { restartPolicy: 'Never', containers: [{ name, image }] }
  await ensure(target(), '/api/v1/namespaces/default/pods', { metadata: { name }, spec })
  await eventually(`${name} has run`, 90_000, async () =>
    expect((await get(target(), `/api/v1/namespaces/default/pods/${name}`)).status).toMatchObject({
      phase: 'Succeeded',
    }),
  )
}

const apiserverArgs = {
  'enable-admission-plugins': 'PodNodeSelector',
  'service-node-port-range': '20000-32767',
}

beforeAll(async () => {
  await sharedCluster()
  company = await startCompany((await inventory()).network)
})
afterAll(() => company?.stop())

test('settings of every kind roll out, and no request fails', { timeout }, async () => {
  const login = { username: 'puller', password: { fromEnv: 'REGISTRY_PASSWORD' } }
  writeFileSync(join(base, 'proxy-password'), `${passwords.proxy}\n`)
  await declare(
    {
      apiServer: { extraArgs: { ...apiserverArgs, 'token-auth-file': '/etc/kubernetes/extra/tokens.csv' } },
      controllerManager: { extraArgs: [{ name: 'bind-address', value: '0.0.0.0' }] },
      'etcd.extraArgs': { 'max-txn-ops': 256 },
      featureGates: { ContextualLogging: false },
      kubelet: { maxPods: 90, kubeReserved: { memory: '200Mi' } },
      kubeProxy: { metricsBindAddress: '0.0.0.0:10249' },
      sysctls: { 'net.core.somaxconn': 1234 },
      files: [
        { path: '/etc/kubernetes/extra/tokens.csv', content: { fromEnv: 'TOKENS' }, roles: ['master'] },
      ],
      bootScripts: [{ name: 'count', script: 'echo "$(hostname)" >>/var/boots' }],
      oidc: {
        issuerUrl: company.issuer,
        clientId: 'kubernetes',
        usernameClaim: 'email',
        groupsClaim: 'groups',
      },
      auditPolicy: { rules: [{ level: 'Request', users: ['ada@example.com'] }] },
      trustedCas: [{ fromFile: company.caFile }],
      registries: [
        { name: 'docker.io', mirrors: [{ url: `https://${company.address}:5000`, ...login }] },
        { name: 'images.company.example', ...login },
      ],
      httpProxy: {
        url: `http://${company.address}:3128`,
        username: 'agent',
        password: { fromFile: 'proxy-password' },
        noProxy: [company.address],
      },
    },
    { kubelet: { maxPods: 70 } },
  )
  expect(await holdfast(roll)).toMatchObject({
    code: 2,
    err: expect.stringContaining('$REGISTRY_PASSWORD is not set'),
  })
  const expectNoOutage = await watchForOutage(target())

  const env = { REGISTRY_PASSWORD: passwords.registry, TOKENS: 'rumpelstiltskin,robot,1\n' }
  const { code, out, err } = await startHoldfast(roll, limitMs, env).done

  expect(code, err).toBe(0)
  console.log(out)
  await expectNoOutage()
  await mustBeWell()
  expect(await askJson(['update', 'cluster', clusterName])).toMatchObject({ steps: [], outdated: [] })
})

test('a user logs in with a token of the provider, and the audit log follows the policy', async () => {
  const reviews = '/apis/authentication.k8s.io/v1/selfsubjectreviews'
  const who = async (token: string) => {
    const { status, body } = await call(
      { ...target(), cert: undefined, key: undefined, token },
      'POST',
      reviews,
      { kind: 'SelfSubjectReview' },
    )
    return JSON.parse(body).status?.userInfo ?? status
  }
  const ada = { aud: 'kubernetes', email: 'ada@example.com', groups: ['platform'] }

  await eventually('ada is known', 30_000, async () =>
    expect(await who(company.token(ada))).toMatchObject({
      username: ada.email,
      groups: ['platform', 'system:authenticated'],
    }),
  )
  expect(await who(company.token({ ...ada, groups: undefined }))).toMatchObject({ username: ada.email })
  expect(await who(company.token({ ...ada, aud: 'other' }))).toBe(401)
  expect(await who(company.token({ ...ada, groups: ['system:masters'] }))).toBe(401)
  expect(await who('rumpelstiltskin')).toMatchObject({ username: 'robot' })
  const logs = await Promise.all(
    (await machinesOf('master')).map((one) => inside(one, 'cat /var/log/kubernetes/audit.log')),
  )
  const entries = logs
    .join('')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
  expect(new Set(entries.map(({ level, user }) => `${level} ${user.username}`))).toEqual(
    new Set([`Request ${ada.email}`]),
  )
})

test('images are pulled through the mirror and through the proxy', async () => {
  await company.push('library/mirrored')
  await company.push('proxied')

  await runs('mirrored', 'mirrored:1')
  expect(company.log()).toMatch(/"GET \/v2\/library\/mirrored\/blobs\/\S+ \S+" 200/)
  expect(company.log()).not.toContain('images.company.example:443')

  await runs('proxied', 'images.company.example/proxied:1')
  expect(company.log()).toContain('images.company.example:443')
})

test('the other settings are in effect, also after a reboot', async () => {
  const [[master], [worker]] = [await machinesOf('master'), await machinesOf('node')]
  const pods = Object.fromEntries(
    (await nodes(target())).map(({ metadata, status }) => [metadata.name, status.capacity.pods]),
  )
  const kubelet = (await get(target(), `/api/v1/nodes/${worker.id}/proxy/configz`)).kubeletconfig
  const processes = await inside(master, 'cat /proc/[0-9]*/cmdline | tr "\\0" " "')

  expect([pods[master.id], pods[worker.id]]).toEqual(['90', '70'])
  expect(kubelet).toMatchObject({
    kubeReserved: { memory: '200Mi' },
    featureGates: { ContextualLogging: false },
    rotateCertificates: true,
  })
  expect(processes).toContain(
    '--enable-admission-plugins=NodeRestriction,DenyServiceExternalIPs,EventRateLimit,PodNodeSelector',
  )
  expect(processes.match(/--max-txn-ops=256/g)).toHaveLength(2)
  await mustKubectl(['create', 'service', 'nodeport', 'low', '--tcp=80', '--node-port=20080'])
  expect(await (await fetch(`http://${worker.address}:10249/proxyMode`)).text()).toBe('nftables')
  expect(await inside(worker, 'ls /etc/kubernetes')).not.toContain('extra')

  await cloud().power(worker.id, 'reboot')

  await eventually('it has booted again', 90_000, async () =>
    expect(await inside(worker, 'cat /var/boots /proc/sys/net/core/somaxconn')).toBe(
      `${worker.id}\n${worker.id}\n1234\n`,
    ),
  )
  await mustBeWell()
})

test('no secret is in the declaration, user data, a log or what commands printed', async () => {
  const journals = (await inventory()).machines.map((one) =>
    inside(one, 'journalctl --no-pager; cat /etc/holdfast/identity.json'),
  )
  const texts = [
    await mustRun(['get', 'cluster', clusterName, '-o', 'json']),
    readFileSync(transcript, 'utf8'),
    ...(await Promise.all(journals)),
  ]

  for (const secret of [...Object.values(passwords), encodeURIComponent(passwords.proxy), 'rumpelstiltskin'])
    expect(texts.filter((text) => text.includes(secret)).length, secret).toBe(0)
})

test.each([
  ['apiServer', { extraArgs: { 'audit-log-mode': 'nonsense' } }, /kube-apiserver keeps failing: .*nonsense/],
  [
    'controllerManager',
    { extraArgs: { 'pv-recycler-pod-template-filepath-nfs': '/etc/missing.yaml' } },
    /fails as leader: .*missing\.yaml/,
  ],
])(
  'a flag that crashes the %s stops at one master, and reverting repairs it',
  { timeout },
  async (field, wrong, words) => {
    const before = await idsOf('master')
    const [former] = parseAllDocuments(await mustRun(['get', 'cluster', clusterName, '-o', 'yaml']))
    const expectNoOutage = await watchForOutage(target())
    await declare({ [field]: wrong })

    const failed = await holdfast(roll, limitMs)

    console.log(failed.err)
    expect(failed).toMatchObject({ code: 3, err: expect.stringMatching(words) })
    const kept = (await idsOf('master')).filter((id) => before.includes(id))
    expect(kept).toHaveLength(2)
    expect(await holdfast(roll)).toMatchObject({ code: 3, err: expect.stringMatching(words) })
    if (field !== 'controllerManager')
      expect((await holdfast(['validate', 'cluster', clusterName, '--quick'])).out).toMatch(words)

    await declare({ [field]: former.toJS().spec[field] })
    await mustRun(roll, limitMs)

    expect(await idsOf('master')).toEqual(expect.arrayContaining(kept))
    await expectNoOutage()
    await mustBeWell()
  },
)
