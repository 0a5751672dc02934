import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeAll, expect, test } from 'vitest'
import { assetContext, obtainProbe } from '../../../src/assets/resolve.ts'
import { kubernetes, nodeLeasesPath } from '../../../src/base/constants.ts'
import { silent } from '../../../src/base/events.ts'
import { coloursFor } from '../../../src/cli/colours.ts'
import { inspectionText } from '../../../src/cli/show-inspection.ts'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import type { Inspection } from '../../../src/features/inspect/report.ts'
import { kubectl, sh, withEtcdctl } from '../../e2e/support/administrator.ts'
import { call, ensure, get, patch, remove, type Target, targetIn } from '../../e2e/support/client.ts'
import { expectReporting, hostBed } from '../../e2e/support/host-bed.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import {
  deployWebhook,
  registerWebhook,
  unregisterWebhook,
  webhookIsInForce,
} from '../../e2e/support/lived-in-webhook.ts'
import { readyPods } from '../../e2e/support/lived-in-workloads.ts'
import { probeImage } from '../../e2e/support/probe.ts'
import { importImage, restartHost } from '../../e2e/support/ssh-hosts.ts'
import { defined, eventually, throughout } from '../../e2e/support/wait.ts'

/*
 * A plain kubeadm cluster with planted weaknesses. Each case asks `inspect`, and then causes the failure.
 *
 *   zone one     host-a  a master, and the endpoint of all kubelets and kube-proxy
 *                host-d  a worker with CoreDNS, a webhook and an aggregated API
 *   zone two     host-b, host-c  masters
 *   zone three   host-e  a worker
 */
const bed = hostBed('abcde')
const { host } = bed
const zones = { a: 'one', b: 'two', c: 'two', d: 'one', e: 'three' }
const quotaBytes = 64 * 2 ** 20
const auditFolder = '/var/log/audit-of-inspect'
const manifests = '/etc/kubernetes/manifests'
const apiService = '/apis/apiregistration.k8s.io/v1/apiservices/v1.shop.example.com'
let admin: Target
let last: Inspection | undefined

const run = (...words: string[]) => kubectl(host('a'), ...words)
const at = (letter: string): Target => ({ ...admin, server: `https://${host(letter).address}:6443` })
const powerOff = (letter: string) => killMachine(bed.home, host(letter).machine)
const powerOn = (letter: string) => restartHost(bed.home, host(letter))

function editConfiguration(document: Record<string, unknown>): void {
  if (document.kind !== 'ClusterConfiguration') return
  const flags = {
    'audit-policy-file': `${auditFolder}/policy`,
    'audit-log-path': `${auditFolder}/log`,
    // The hosts have no default route, and so none to a Service's address.
    'enable-aggregator-routing': 'true',
  }
  document.apiServer = {
    extraArgs: Object.entries(flags).map(([name, value]) => ({ name, value })),
    extraVolumes: [{ name: 'audit', hostPath: auditFolder, mountPath: auditFolder }],
  }
  const { local } = document.etcd as { local: object }
  document.etcd = {
    local: { ...local, extraArgs: [{ name: 'quota-backend-bytes', value: String(quotaBytes) }] },
  }
}

/** A service account with nothing but the role that `inspect` prints. */
async function addInspector(): Promise<void> {
  const role = JSON.parse(await bed.run(['inspect', '--print-role', '--exec', '-o', 'json']))
  await ensure(admin, '/apis/rbac.authorization.k8s.io/v1/clusterroles', role)
  await run('create', 'serviceaccount', 'inspector')
  await run(
    'create',
    'clusterrolebinding',
    'inspector',
    '--clusterrole=holdfast-inspect',
    '--serviceaccount=default:inspector',
  )
  const cluster = { server: admin.server, 'certificate-authority-data': admin.ca.toString('base64') }
  const kubeconfig = {
    'current-context': 'shop',
    contexts: [{ name: 'shop', context: { cluster: 'shop', user: 'inspector' } }],
    clusters: [{ name: 'shop', cluster }],
    users: [{ name: 'inspector', user: { token: (await run('create', 'token', 'inspector')).trim() } }],
  }
  await writeFile(join(bed.computer, 'config'), JSON.stringify(kubeconfig))
}

async function plantOnWorker(): Promise<void> {
  const probe = defined(
    await obtainProbe(await assetContext({ cache: bed.home.cache, report: silent })),
    'probe',
  )
  for (const letter of 'ad') await importImage(host(letter), join(probe.dir, 'probe.tar'))
  await patch(admin, '/apis/apps/v1/namespaces/kube-system/deployments/coredns', {
    spec: { template: { spec: { nodeSelector: { 'kubernetes.io/hostname': 'host-d' } } } },
  })
  await ensure(admin, '/api/v1/namespaces/default/pods', {
    metadata: { name: 'client' },
    spec: {
      nodeName: 'host-a',
      tolerations: [{ operator: 'Exists' }],
      containers: [{ name: 'probe', image: probeImage, imagePullPolicy: 'Never' }],
    },
  })
  const others = ['host-a', 'host-b', 'host-c', 'host-e']
  await run('cordon', ...others)
  await deployWebhook(admin, 1)
  await run('uncordon', ...others)
  await registerWebhook(admin, ['secrets'])
  const service = { namespace: 'policy', name: 'policy' }
  const priorities = { groupPriorityMinimum: 100, versionPriority: 100 }
  await ensure(admin, '/apis/apiregistration.k8s.io/v1/apiservices', {
    metadata: { name: 'v1.shop.example.com' },
    spec: { group: 'shop.example.com', version: 'v1', service, insecureSkipTLSVerify: true, ...priorities },
  })
  await run('rollout', 'status', '--namespace=kube-system', 'deployment/coredns')
}

beforeAll(async () => {
  bed.env = { NO_PROXY: '*', no_proxy: '*' }
  const rules = [{ level: 'Metadata', users: ['system:serviceaccount:default:inspector'] }]
  const policy = JSON.stringify({ apiVersion: 'audit.k8s.io/v1', kind: 'Policy', rules })
  for (const letter of 'abc')
    await sh(host(letter), 'mkdir -p "$1"; echo "$2" >"$1/policy"', auditFolder, policy)
  admin = targetIn(
    await kubeadmCluster(bed.hosts, { endpoint: host('a').address, masters: 3, edit: editConfiguration }),
  )
  for (const [letter, zone] of Object.entries(zones))
    await patch(admin, `/api/v1/nodes/host-${letter}`, {
      metadata: { labels: { 'topology.kubernetes.io/zone': zone } },
    })
  await Promise.all([addInspector(), plantOnWorker()])
})

afterEach(({ task }) => {
  if (task.result?.state === 'fail' && last)
    console.log(inspectionText(last, coloursFor({ terminal: false, env: {} })))
})

/** Inspects until the report is as expected, because the cluster may still be recovering from the last case. */
const predict = (check: (report: Inspection) => void, words = ['--exec']): Promise<void> =>
  eventually(
    'the report is as expected',
    180_000,
    async () => {
      const { code, out, said } = await bed.start(['inspect', '-o', 'json', ...words])
      expect([0, 3, 5], said).toContain(code)
      last = JSON.parse(out)
      check(defined(last, 'report'))
    },
    3_000,
  )

const found = ({ findings }: Inspection, check: string) => findings.filter((one) => one.check === check)
const survives = ({ nodes }: Inspection, letter: string) =>
  nodes.find(({ name }) => name === `host-${letter}`)?.survives

/** The status; 0 without an answer. */
const write = (target: Target, data = {}): Promise<number> =>
  call(target, 'POST', '/api/v1/namespaces/default/configmaps', {
    metadata: { generateName: 'w-' },
    data,
  }).then(
    ({ status }) => status,
    () => 0,
  )

const writesWork = (target: Target) =>
  eventually('writes work', 240_000, async () => expect(await write(target)).toBe(201))
const writesFail = () => throughout(10_000, async () => expect(await write(admin)).not.toBe(201))

const resolves = () =>
  run('exec', 'client', '--', '/probe', 'resolve', 'kubernetes.default.svc.cluster.local', '3s')

const servicesWork = () =>
  eventually('names resolve, and the webhook answers', 120_000, async () => {
    await resolves()
    await webhookIsInForce(admin, ['secrets'])
  })

async function expectOnlyReads(): Promise<void> {
  const lines = (await sh(host('a'), 'cat "$1/log"', auditFolder)).split('\n')
  // A power cut may leave half a line.
  const seen = (field: string) =>
    new Set(lines.flatMap((line) => new RegExp(`"${field}":"(\\w+)"`).exec(line)?.[1] ?? []))
  expect(seen('verb')).toEqual(new Set(['get', 'list']))
  expect(seen('resource')).toContain('pods')
  expect(seen('resource')).not.toContain('secrets')
}

test('without --exec, it finds the weaknesses that the API shows, and writes nothing', async () => {
  await predict((report) => {
    expect(report.survives).toEqual({ worker: 'no', master: 'no', zone: 'no' })
    expect([...'abcde'].map((letter) => survives(report, letter))).toEqual([
      'no',
      'unknown',
      'unknown',
      'no',
      'yes',
    ])
    for (const check of ['access', 'master-flags', 'master-versions', 'etcd-quota'])
      expect(found(report, check)).toEqual([])
  }, [])

  await expectOnlyReads()
})

test('a budget that it names refuses the eviction', async () => {
  const budget = '/apis/policy/v1/namespaces/policy/poddisruptionbudgets/policy'
  await patch(admin, budget, { spec: { maxUnavailable: 0 } })
  await predict(
    (report) => expect(found(report, 'budget')[0]?.title).toContain('policy/policy blocks every drain'),
    [],
  )

  const { name } = defined((await readyPods(admin, 'policy'))[0], 'pod').metadata
  const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name } }

  expect(
    (await call(admin, 'POST', `/api/v1/namespaces/policy/pods/${name}/eviction`, eviction)).status,
  ).toBe(429)
  await remove(admin, budget)
})

test('the cluster survives the master for which it says yes, but not the zone with two masters', async () => {
  await predict((report) => {
    expect(survives(report, 'c')).toBe('yes')
    expect(found(report, 'etcd-quorum')).toMatchObject([{ nodes: [], zones: ['two'] }])
  })

  await powerOff('c')

  await writesWork(admin)
  await servicesWork()
  await predict((report) =>
    expect(found(report, 'etcd-quorum')).toMatchObject([{ nodes: ['host-a', 'host-b'] }]),
  )

  await powerOff('b')

  await writesFail()
  await Promise.all([powerOn('b'), powerOn('c')])
  await writesWork(admin)
})

test('the master whose flags differ answers differently', async () => {
  const statusAt = async (letter: string) =>
    (await call(at(letter), 'GET', '/apis/autoscaling/v1/horizontalpodautoscalers')).status
  const flag = '--runtime-config=autoscaling/v1=false'
  await sh(
    host('b'),
    `sed 's,^    - kube-apiserver$,&\\n    - ${flag},' "$1" >/root/edited; mv /root/edited "$1"`,
    `${manifests}/kube-apiserver.yaml`,
  )

  await predict(
    (report) =>
      expect(found(report, 'master-flags')[0]?.evidence.join()).toMatch(
        /kube-apiserver --runtime-config: .*false on host-b/,
      ),
    [],
  )

  await eventually('they disagree', 90_000, async () =>
    expect([await statusAt('a'), await statusAt('b')]).toEqual([200, 404]),
  )
})

test('without the first master, the API works, but kubelets and kube-proxy no longer reach it', async () => {
  const addService = async (target: Target, name: string): Promise<string> => {
    await ensure(target, '/api/v1/namespaces/default/services', {
      metadata: { name },
      spec: { ports: [{ port: 80 }] },
    })
    return (await get<{ spec: { clusterIP: string } }>(target, `/api/v1/namespaces/default/services/${name}`))
      .spec.clusterIP
  }
  const rules = async () => (await sh(host('e'), 'nft list table ip kube-proxy')).split(/[\s,]+/)
  const renewed = async () =>
    (await get<{ spec: { renewTime: string } }>(at('b'), `${nodeLeasesPath}/host-e`)).spec.renewTime
  await predict((report) => {
    expect(found(report, 'etcd-quorum')).toMatchObject([{ nodes: [] }])
    expect(found(report, 'api-endpoint')).toMatchObject([
      {
        title: expect.stringMatching(/^kubelet .*host-a/),
        evidence: ["From the kubelets' metrics"],
        nodes: ['host-a'],
      },
      { title: expect.stringMatching(/^kube-proxy on all 5 nodes/), nodes: ['host-a'] },
    ])
  })
  const before = await addService(admin, 'before')
  await eventually('kube-proxy follows', 90_000, async () => expect(await rules()).toContain(before))

  await powerOff('a')

  await writesWork(at('b'))
  const after = await eventually('a Service is created', 60_000, () => addService(at('b'), 'after'))
  const lastRenewal = await renewed()
  await sleep(25_000)
  expect(await renewed()).toBe(lastRenewal)
  expect(await rules()).not.toContain(after)
  await powerOn('a')
  await writesWork(admin)
  await expectReporting(admin)
})

test('the cluster survives the worker for which it says yes, but not the one with DNS, the webhook and the API', async () => {
  // The webhook's server is no real API, but its 404 shows that the aggregator reaches it.
  const aggregator = async () => JSON.stringify((await get<{ status: object }>(admin, apiService)).status)
  await predict((report) => {
    expect(survives(report, 'e')).toBe('yes')
    for (const [check, severity] of Object.entries({
      dns: 'failure',
      webhook: 'degraded',
      'aggregated-api': 'degraded',
    }))
      expect(found(report, check)).toContainEqual(
        expect.objectContaining({ severity, nodes: ['host-d'], zones: ['one'] }),
      )
    expect(
      found(report, 'aggregated-api')
        .flatMap(({ evidence }) => evidence)
        .join(),
    ).toContain(': 404')
  })
  await servicesWork()

  await powerOff('e')

  await writesWork(admin)
  await servicesWork()
  await eventually('the aggregator reaches its server', 60_000, async () =>
    expect(await aggregator()).toContain(': 404'),
  )

  await powerOff('d')

  await run('exec', 'client', '--', '/probe', 'get', 'http://127.0.0.1:8080/', '3s')
  await expect(resolves()).rejects.toThrow()
  const secret = await call(
    admin,
    'POST',
    '/api/v1/namespaces/default/secrets',
    { metadata: { name: 'late' } },
    20_000,
  )
  expect(secret.body).toContain('failed calling webhook')
  await eventually('the aggregator loses its server', 120_000, async () =>
    expect(await aggregator()).not.toContain(': 404'),
  )
  await unregisterWebhook(admin)
  await remove(admin, apiService)
})

test('etcd stops accepting writes soon after the warning about its quota', async () => {
  // The database grows in steps of several values, which must be small next to the last tenth of the quota.
  const ballast = { ballast: 'x'.repeat(400_000) }
  const size = async () =>
    JSON.parse(await withEtcdctl(host('a'), 'etcdctl endpoint status -w json'))[0].Status.dbSize
  for (let round = 0; round < 40; round += 1) {
    const missingBytes = 0.91 * quotaBytes - (await size())
    if (missingBytes <= 0) break
    for (let bytes = 0; bytes < missingBytes / 3; bytes += ballast.ballast.length) await write(admin, ballast)
  }
  await predict((report) => expect(found(report, 'etcd-quota')).toMatchObject([{ severity: 'warning' }]), [])

  await eventually('etcd is full', 90_000, async () => expect(await write(admin, ballast)).toBe(500), 100)

  await predict((report) => expect(found(report, 'etcd-alarm')[0]?.evidence.join()).toContain('NOSPACE'))
})

test('clients refuse the apiserver soon after the warning about its certificate', async () => {
  const short = {
    apiVersion: 'kubeadm.k8s.io/v1beta4',
    kind: 'ClusterConfiguration',
    kubernetesVersion: kubernetes.defaultVersion,
    certificateValidityPeriod: '40s',
  }
  await host('a').host.writeFile('/root/short.yaml', JSON.stringify(short))
  await sh(host('a'), 'kubeadm certs renew apiserver --config /root/short.yaml')
  await predict(
    (report) =>
      expect(found(report, 'certificate')).toContainEqual(
        expect.objectContaining({
          severity: 'warning',
          title: expect.stringContaining('expires within two days'),
        }),
      ),
    [],
  )

  await eventually('it has expired', 60_000, () =>
    expect(run('get', '--raw=/version')).rejects.toThrow('has expired'),
  )

  const { code, said } = await bed.start(['inspect'])
  expect([code === 0, said]).toEqual([false, expect.stringContaining('expired')])
})

test('after all inspections, the audit log has only reads', expectOnlyReads)
