import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { assetContext, obtainProbe } from '../../../src/assets/resolve.ts'
import { silent } from '../../../src/base/events.ts'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import type { Application } from '../../../src/features/inspect/applications/outcome.ts'
import { kubectl, sh } from '../../e2e/support/administrator.ts'
import { ensure, type Target, targetIn } from '../../e2e/support/client.ts'
import { hostBed } from '../../e2e/support/host-bed.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { deployWebhook, registerWebhook } from '../../e2e/support/lived-in-webhook.ts'
import {
  createNamespace,
  probeContainer,
  readyPods,
  untilReady,
} from '../../e2e/support/lived-in-workloads.ts'
import { importImage } from '../../e2e/support/ssh-hosts.ts'
import { defined, eventually, throughout } from '../../e2e/support/wait.ts'

/*
 * A kubeadm cluster with a webhook and applications. Nothing fences its nodes. The applications start on host-c,
 * which is all of zone two, and which then loses power. Each has its own namespace.
 */
const bed = hostBed('abc')
const { host } = bed
const zone = 'topology.kubernetes.io/zone'
const run = (...words: string[]) => kubectl(host('a'), ...words)
let admin: Target

const withPort = {
  containers: [{ ...probeContainer('store'), ports: [{ containerPort: 8081, hostPort: 8081 }] }],
  hostNetwork: true,
}
const applications: Record<string, { comesBack?: string; kind?: string; spec?: object; strategy?: object }> =
  {
    web: { comesBack: 'yes' },
    recreate: { comesBack: 'yes', strategy: { type: 'Recreate' } },
    db: { comesBack: 'after-fencing', kind: 'statefulsets' },
    bare: { comesBack: 'no', kind: 'pods' },
    pinned: { comesBack: 'no', spec: { nodeName: 'host-c' } },
    port: { comesBack: 'no', spec: withPort },
    files: {
      comesBack: 'no',
      spec: { volumes: [{ name: 'files', persistentVolumeClaim: { claimName: 'files' } }] },
    },
    fixed: {},
  }
const names = Object.keys(applications)

async function deploy(
  name: string,
  { kind = 'deployments', spec, strategy }: (typeof applications)[string],
): Promise<void> {
  const labels = { app: name }
  const tolerations = [
    { key: 'node.kubernetes.io/unreachable', operator: 'Exists', effect: 'NoExecute', tolerationSeconds: 10 },
  ]
  const pod = {
    tolerations,
    terminationGracePeriodSeconds: 1,
    containers: [probeContainer('store')],
    volumes: [{ name: 'files', emptyDir: {} }],
    ...spec,
  }
  const controller = {
    strategy,
    selector: { matchLabels: labels },
    template: { metadata: { labels }, spec: pod },
  }
  await createNamespace(admin, name)
  await eventually('the namespace has a service account', 30_000, () =>
    ensure(admin, `${kind === 'pods' ? '/api' : '/apis/apps'}/v1/namespaces/${name}/${kind}`, {
      metadata: { name, labels },
      spec: kind === 'pods' ? pod : controller,
    }),
  )
  await untilReady(admin, name, 1)
}

async function createVolume(): Promise<void> {
  const [metadata, size, accessModes] = [{ name: 'files' }, { storage: '1Mi' }, ['ReadWriteOnce']]
  const nodeSelectorTerms = [{ matchExpressions: [{ key: zone, operator: 'In', values: ['two'] }] }]
  await sh(host('c'), 'mkdir -m 777 /var/lib/files')
  await createNamespace(admin, 'files')
  await ensure(admin, '/api/v1/persistentvolumes', {
    metadata,
    spec: {
      accessModes,
      capacity: size,
      hostPath: { path: '/var/lib/files' },
      nodeAffinity: { required: { nodeSelectorTerms } },
    },
  })
  await ensure(admin, '/api/v1/namespaces/files/persistentvolumeclaims', {
    metadata,
    spec: { accessModes, resources: { requests: size } },
  })
}

beforeAll(async () => {
  bed.env = { NO_PROXY: '*', no_proxy: '*' }
  const kubeconfig = await kubeadmCluster(bed.hosts, {
    edit(document) {
      // The hosts have no default route, and so none to a Service's address.
      if (document.kind === 'ClusterConfiguration')
        document.apiServer = { extraArgs: [{ name: 'enable-aggregator-routing', value: 'true' }] }
    },
  })
  admin = targetIn(kubeconfig)
  await writeFile(join(bed.computer, 'config'), kubeconfig)
  const probe = defined(
    await obtainProbe(await assetContext({ cache: bed.home.cache, report: silent })),
    'probe',
  )
  for (const one of bed.hosts) {
    await importImage(one, join(probe.dir, 'probe.tar'))
    await run('label', '--overwrite', 'node', one.name, `${zone}=${one.name === 'host-c' ? 'two' : 'one'}`)
  }
  await Promise.all([
    deployWebhook(admin),
    createVolume(),
    deploy('neighbor', { spec: { ...withPort, nodeName: 'host-b' } }),
  ])
  await registerWebhook(admin, ['pods'])
  await run('cordon', 'host-a', 'host-b')
  await Promise.all(names.map((name) => deploy(name, applications[name])))
  await run('uncordon', 'host-a', 'host-b')
})

async function inspect(): Promise<Record<string, Application>> {
  const { code, out, said } = await bed.start(['inspect', '-o', 'json', '--namespace', names.join()])
  expect(code, said).toBe(3)
  return Object.fromEntries(
    JSON.parse(out).applications.atRisk.map((one: Application) => [one.name.split('/')[0], one]),
  )
}

async function serving(): Promise<string[]> {
  const pods = await Promise.all(names.map((name) => readyPods(admin, name)))
  return names.filter((_, index) => pods[index].some(({ spec }) => spec.nodeName !== 'host-c'))
}

test('a pasted fix removes its finding', async () => {
  for (const command of (await inspect()).fixed.commands)
    await sh(host('a'), `KUBECONFIG=/etc/kubernetes/admin.conf ${command}`)
  await run('rollout', 'status', '--namespace=fixed', 'deployment/fixed')

  expect((await inspect()).fixed).toBeUndefined()
})

test('applications stop, come back and wait for fencing as predicted', async () => {
  const report = await inspect()
  const outageOf = (name: string, place: string) => report[name]?.outages.find((one) => one.name === place)
  for (const name of names)
    for (const place of ['host-c', 'two'])
      expect(outageOf(name, place)?.comesBack, report[name]?.title).toBe(applications[name].comesBack)

  await killMachine(bed.home, host('c').machine)

  const predictedMs = outageOf('web', 'two').seconds * 1000
  await throughout(predictedMs / 3, async () => expect(await serving()).toEqual(['fixed']))
  const areBack = async () => expect(await serving()).toEqual(['web', 'recreate', 'fixed'])
  await eventually('the Deployments are back', predictedMs + 30_000, areBack)
  await throughout(10_000, areBack)

  // The controller of this one creates pods on the lost node without end.
  await run('delete', '--namespace=pinned', 'deployment/pinned')
  const { db } = await inspect()
  expect(db.down).toBe(true)
  await sh(host('a'), `KUBECONFIG=/etc/kubernetes/admin.conf ${db.commands[0]}`)

  await eventually('the StatefulSet is back', 90_000, async () =>
    expect(await serving()).toEqual(['web', 'recreate', 'db', 'fixed']),
  )
})
