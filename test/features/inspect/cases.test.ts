import { join } from 'node:path'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { coloursFor } from '../../../src/cli/colours.ts'
import { inspectionExitCode, inspectionText } from '../../../src/cli/show-inspection.ts'
import type { Facts } from '../../../src/features/inspect/facts.ts'
import { gather } from '../../../src/features/inspect/gather.ts'
import { inspectionOf } from '../../../src/features/inspect/report.ts'
import type { Source } from '../../../src/features/inspect/source.ts'
import { KubeApiError } from '../../../src/kube/api/api.ts'
import { answerOf, transcripts } from '../../spec/transcripts.ts'
import { clusterOf, type Described } from './clusters.ts'

/* Each file describes a cluster, and has the report on it. UPDATE_TESTDATA=1 writes the reports. */

interface Case extends Described {
  exec?: boolean
  assume?: string[]
  zones?: boolean
  /** The host in the kubeconfig. */
  server?: string
  /** Parts of the paths that are refused. */
  forbidden?: string[]
  resolved?: Record<string, string[]>
  /** The addresses in the apiserver's certificate. */
  certified?: string[]
  certificates?: { kind: string; title: string; from: string; to: string }[]
}

const folder = join(import.meta.dirname, 'testdata')

function sourceOf(given: Case): Source {
  const { version, objects, metrics, etcdctl } = clusterOf(given)
  const allowed = (path: string): string => {
    if (given.forbidden?.some((part) => path.includes(part)))
      throw new KubeApiError(403, 'Forbidden', 'forbidden')
    return path.split('?')[0]
  }
  return {
    version,
    pems: {},
    async each(path, onObject) {
      for (const object of objects[allowed(path)] as never[]) onObject(object)
      return ''
    },
    tryGet: async (path) => objects[allowed(path)] as never,
    metrics: async (path) => metrics(allowed(path)),
    exec: async ({ command }) => allowed('/exec') && etcdctl(command),
    resolve: async (name) => given.resolved?.[name] ?? [],
    close() {},
  }
}

async function inspect(given: Case) {
  const { exec = false, assume = [], zones = true, certified, certificates = [] } = given
  const facts = {
    ...(await gather(sourceOf(given), { exec })),
    servingCertificate: certified && { dnsNames: [given.endpoint], ipAddresses: certified },
    certificates: certificates.map(({ from, to, ...rest }) => ({
      ...rest,
      notBefore: new Date(from),
      notAfter: new Date(to),
    })),
  } as Facts
  return inspectionOf(facts, {
    cluster: 'shop',
    nowMs: Date.parse('2026-12-01'),
    server: given.server,
    assumed: assume,
    withZones: zones,
  })
}

test.each(transcripts(folder))('$name', async (transcript) => {
  const inspection = await inspect(parse(transcript.input))

  const text = inspectionText(inspection, coloursFor({ terminal: false, env: {} }))
  // Every cluster with masters of its own has this one; test/cli/inspect.test.ts checks it.
  const shown = text.replace(/^\? Cannot check the certificates stored on the nodes.*\n( .*\n)+/m, '')
  const actual = `${shown}exit code ${inspectionExitCode(inspection, false)}\n`
  expect(actual).toBe(answerOf(folder, transcript, actual))
})

test('scripts still find the checks that one cause explains', async () => {
  const { findings } = await inspect({ cluster: 'kubeadm', nodes: 'master-1:a worker-1:b worker-2:c' })

  expect(findings.filter(({ severity }) => severity === 'failure')).toMatchObject([
    { check: 'one-master', nodes: ['master-1'], zones: ['a'] },
    { check: 'etcd-quorum', nodes: ['master-1'], partOf: 'one-master' },
    { check: 'control-plane', nodes: ['master-1'], partOf: 'one-master' },
  ])
})

test.each([
  ['', 'pods', 'no'],
  ['', 'pods/binding', 'no'],
  ['*', 'nodes', 'no'],
  ['', '*', 'no'],
  ['*', '*/*', 'no'],
  ['coordination.k8s.io', '*', 'no'],
  ['*', 'leases', 'no'],
  ['', 'pods/exec', 'yes'],
  ['cert-manager.io', '*/*', 'yes'],
  ['longhorn.io', 'nodes', 'yes'],
  ['networking.k8s.io', 'ingresses', 'yes'],
])(
  'the verdict with one webhook pod for group "%s" and resource %s is %s',
  async (group, resource, verdict) => {
    const fields = { rules: [{ apiGroups: [group], resources: [resource] }] }

    const report = await inspect({ cluster: 'k3s', webhooks: [{ name: 'policy', on: ['worker-1'], fields }] })

    expect(report.survives.worker).toBe(verdict)
    expect(inspectionExitCode(report, false)).toBe(verdict === 'yes' ? 0 : 3)
    expect(inspectionExitCode(report, true)).toBe(3)
  },
)

test('whatever is forbidden, a loss that breaks the cluster is never called harmless', async () => {
  const all = ['master-1', 'master-2', 'master-3', 'worker-1', 'worker-2']
  const some = fc.subarray(all, { minLength: 1 })
  const parts = [
    '/nodes',
    '/pods',
    'proxy/metrics',
    '/exec',
    'webhookconf',
    'apiservices',
    'endpointslices',
    'services/',
  ]
  const maps = ['kube-proxy', 'cluster-info', 'kubeadm-config', 'network'].map((name) => `configmaps/${name}`)
  const host = fc.constantFrom('10.0.0.1', '10.0.1.1', '10.0.0.100')
  const cases = fc.record({
    endpoint: host,
    dns: some,
    webhooks: some.map((on) => [{ name: 'policy', on }]),
    aggregated: some.map((on) => [{ name: 'metrics', on }]),
    kubelets: fc.record({ 'worker-2': fc.constantFrom('10.0.0.2', '10.0.0.100') }),
    leftover: fc.subarray([{ peerURLs: ['https://10.0.0.9:2380'] }]),
    network: host.map((one) => ({
      container: { envFrom: [{ configMapRef: { name: 'network' } }] },
      data: { KUBERNETES_SERVICE_HOST: one },
    })),
  })

  await fc.assert(
    fc.asyncProperty(cases, fc.subarray([...parts, ...maps], { maxLength: 3 }), async (weak, forbidden) => {
      const given: Case = { ...weak, cluster: 'kubeadm', exec: true, assume: ['10.0.0.100'] }
      const [whole, partial] = [await inspect(given), await inspect({ ...given, forbidden })]

      for (const kind of ['nodes', 'zones'] as const) {
        const fatal = whole[kind].filter(({ survives }) => survives === 'no').map(({ name }) => name)
        expect(
          partial[kind].filter(({ name, survives }) => survives === 'yes' && fatal.includes(name)),
        ).toEqual([])
      }
    }),
    { numRuns: 150 },
  )
})

test.each([[[]], [['control-plane', 'etcd']]])('one MicroK8s master is a NO, assuming %j', async (assume) => {
  const nodes = 'master-1:a worker-1:b worker-2:c'

  const report = await inspect({
    cluster: 'hidden',
    nodes,
    labels: { 'microk8s.io/cluster': 'true' },
    assume,
  })

  expect(report.survives.master).toBe('no')
  expect(JSON.stringify(report)).not.toContain('etcdctl member')
})
