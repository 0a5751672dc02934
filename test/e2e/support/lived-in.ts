import { expect } from 'vitest'
import { type Target, targetOf } from './client.ts'
import { kubectl } from './kubectl.ts'
import {
  applicationAddress,
  applicationAnswers,
  applicationName,
  deployApplication,
  type Stored,
} from './lived-in-application.ts'
import { corefileIsEdited, createObjects, editCorefile, objectsAreThere } from './lived-in-objects.ts'
import { deployWebhook, registerWebhook, webhookIsInForce, webhookName } from './lived-in-webhook.ts'
import { readyPods } from './lived-in-workloads.ts'
import { machinesOf } from './machines.ts'
import { clusterName } from './place.ts'
import { loadProbe } from './probe.ts'
import { defined, eventually } from './wait.ts'

/** Puts into a cluster what users put into theirs. It needs a worker, a second node and the add-ons. */
export async function moveIn(cluster = clusterName): Promise<Stored> {
  const target = targetOf(cluster)
  const [stored] = await Promise.all([
    loadProbe(cluster).then(
      async () => (await Promise.all([deployApplication(target), deployWebhook(target)]))[0],
    ),
    createObjects(target),
    editCorefile(target),
  ])
  await registerWebhook(target)
  return stored
}

/** Everything that `moveIn` brought is there and works, now or soon. Changes nothing. */
export async function stillLivedIn(
  stored: Stored,
  cluster = clusterName,
  timeoutMs = 120_000,
): Promise<void> {
  const target = targetOf(cluster)
  const checks: Record<string, () => Promise<unknown>> = {
    'the application answers with its data': async () => {
      await applicationAnswers(stored)
      expect(await applicationAddress(target)).toBe(stored.address)
    },
    'the webhook is in force on every master': async () => {
      const servers = (await machinesOf('master', cluster)).map(({ address }) => `https://${address}:6443`)
      await Promise.all(servers.map((server) => webhookIsInForce({ ...target, server })))
    },
    'the NetworkPolicy is in force': () => policyIsInForce(target, cluster),
    'the Corefile has the user’s zone': () => corefileIsEdited(target),
    'large and custom objects are intact': () => objectsAreThere(target),
  }
  await Promise.all(Object.entries(checks).map(([what, check]) => eventually(what, timeoutMs, check, 1_000)))
}

/** Nothing listens on the port, so without the policy the connection would be refused at once. */
async function policyIsInForce(target: Target, cluster: string): Promise<void> {
  const from = defined((await readyPods(target, webhookName))[0], 'ready pod of the webhook')
  const to = defined((await readyPods(target, applicationName))[0], 'ready pod of the application')
  const command = ['/probe', 'get', `http://${to.status.podIP}:8081/`, '300ms']
  const { stderr } = await kubectl(['exec', '-n', webhookName, from.metadata.name, '--', ...command], {
    cluster,
  })
  expect(stderr).toMatch(/^probe: .*deadline exceeded/)
}
