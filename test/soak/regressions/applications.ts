import { setTimeout as sleep } from 'node:timers/promises'
import { sandboxImage } from '../../../src/base/constants.ts'
import { ensure, nodes, patch, type Target } from '../../e2e/support/client.ts'
import { deployWebhook, registerWebhook, webhookName } from '../../e2e/support/lived-in-webhook.ts'
import { readyPods, untilReady } from '../../e2e/support/lived-in-workloads.ts'

/** For a cluster with two workers: applications that a change must keep, and others that must not stop it. */

/** The webhook's pods need this file on their node. */
export const licence = '/etc/policy-licence'
/** The till's pods need this one. Nothing spreads them, so a drain leaves them all on the next node. */
export const driver = '/etc/till-driver'

const runc = '$(PATH=$PATH:/opt/holdfast/bin command -v runc)'

const drop = (match: string) =>
  `nft 'add table inet fault; add chain inet fault drops { type filter hook forward priority -10; }; add rule inet fault drops ${match} drop'`

/** Shell commands that break a node which stays Ready, and repair it. `says` is what the command must report. */
export const faults = [
  {
    name: 'the network plugin',
    cause: 'mount -t tmpfs none /opt/cni/bin',
    repair: 'umount /opt/cni/bin',
    says: /failed to find plugin/,
  },
  {
    name: 'DNS',
    cause: drop('meta l4proto { tcp, udp } th dport 53'),
    repair: 'nft delete table inet fault',
    says: /do not resolve names/,
  },
  {
    name: 'kube-proxy',
    cause: `systemd-run --property=RuntimeMaxSec=120 sh -c 'until pgrep -x kube-proxy; do sleep 0.1; done; pkill -STOP -x kube-proxy'`,
    repair: 'pkill -CONT -x kube-proxy',
    says: /do not reach Services|kube-proxy/,
  },
  {
    name: 'the runtime',
    cause: `mount --bind /bin/false ${runc}`,
    repair: `umount --lazy ${runc}`,
    says: /runc|kube-proxy/,
  },
  {
    name: "a webhook's backend",
    cause: `rm -f ${licence}`,
    repair: `touch ${licence}`,
    says: /policy\/Deployment\/policy has 1 of 2 replicas ready.*hostPath type check failed/,
  },
  {
    name: 'only one application',
    cause: `rm -f ${driver}`,
    repair: `touch ${driver}`,
    says: /till\/Deployment\/till has 1 of 2 replicas ready.*hostPath type check failed/,
  },
]

const deploymentsOf = (namespace: string) => `/apis/apps/v1/namespaces/${namespace}/deployments`
const deployments = deploymentsOf('shop')

const podOf = (name: string, script: string, { volumes = [], ...more } = {}) => ({
  metadata: { labels: { app: name } },
  spec: {
    terminationGracePeriodSeconds: 0,
    containers: [
      {
        name: 'app',
        image: sandboxImage,
        imagePullPolicy: 'Never',
        command: ['/bin/busybox', 'sh', '-c', script],
        volumeMounts: volumes.map(({ name }) => ({ name, mountPath: `/${name}` })),
      },
    ],
    volumes,
    ...more,
  },
})

const deploy = (target: Target, name: string, replicas: number, script: string, more = {}) =>
  ensure(target, name === 'till' ? deploymentsOf(name) : deployments, {
    metadata: { name },
    spec: { replicas, selector: { matchLabels: { app: name } }, template: podOf(name, script, more) },
  })

const idle = '/bin/busybox sleep 100000'

export async function moveIn(target: Target): Promise<void> {
  const labels = { 'pod-security.kubernetes.io/enforce': 'privileged' }
  for (const name of ['shop', 'till', webhookName])
    await ensure(target, '/api/v1/namespaces', { metadata: { name, labels } })
  // The webhook is tested with a pod there.
  await patch(target, '/api/v1/namespaces/default', { metadata: { labels } })
  const apart = [{ topologyKey: 'kubernetes.io/hostname', labelSelector: { matchLabels: { app: 'shop' } } }]
  await deploy(target, 'shop', 2, idle, {
    affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: apart } },
  })
  await deploy(target, 'till', 2, idle, {
    volumes: [{ name: 'driver', hostPath: { path: driver, type: 'File' } }],
  })
  for (const name of ['single', 'scaled', 'released']) await deploy(target, name, 1, idle)
  await deploy(target, 'broken', 1, idle, { nodeSelector: { disk: 'none' } })
  await deploy(target, 'flapping', 1, '/bin/busybox sleep 5; exit 1')
  await ensure(target, '/apis/batch/v1/namespaces/shop/cronjobs', {
    metadata: { name: 'report' },
    spec: {
      schedule: '* * * * *',
      jobTemplate: {
        spec: { backoffLimit: 0, template: podOf('report', 'exit 1', { restartPolicy: 'Never' }) },
      },
    },
  })
  await deployWebhook(target, 2, ({ containers: [container], volumes, ...spec }) => ({
    ...spec,
    tolerations: [],
    containers: [
      { ...container, volumeMounts: [...container.volumeMounts, { name: 'licence', mountPath: '/licence' }] },
    ],
    volumes: [...volumes, { name: 'licence', hostPath: { path: licence, type: 'File' } }],
  }))
  await registerWebhook(target, ['pods'])
  for (const name of ['shop', 'till']) await untilReady(target, name, 2)
}

/** Runs `look` every second during an action. */
async function during<T>(action: Promise<T>, look: (round: number) => Promise<unknown>): Promise<T> {
  let isOver = false
  const ended = action.finally(() => {
    isOver = true
  })
  for (let round = 0; !isOver; round++) await Promise.all([look(round), sleep(1_000)])
  return ended
}

/** @returns the action's result, and the fewest ready replicas that the shop or the till had meanwhile */
export async function watchingShop<T>(target: Target, action: Promise<T>): Promise<T & { fewest: number }> {
  const counts: number[] = []
  const result = await during(action, async () => {
    for (const name of ['shop', 'till']) counts.push((await readyPods(target, name)).length)
  })
  return { ...result, fewest: Math.min(...counts) }
}

/** Scales as an autoscaler would, and deploys a broken release once a node is cordoned. */
export function amidOtherChanges<T>(target: Target, action: Promise<T>): Promise<T> {
  return during(action, async (round) => {
    if (round % 5 === 0)
      await patch(target, `${deployments}/scaled/scale`, { spec: { replicas: 1 + (round % 3) } })
    if ((await cordoned(target)).length === 0) return
    await patch(target, `${deployments}/released`, {
      spec: {
        strategy: { type: 'Recreate', rollingUpdate: null },
        template: { spec: { nodeSelector: { disk: 'none' } } },
      },
    })
  })
}

export const cordoned = async (target: Target): Promise<string[]> =>
  (await nodes(target)).flatMap(({ metadata, spec }) => ('unschedulable' in spec ? metadata.name : []))
