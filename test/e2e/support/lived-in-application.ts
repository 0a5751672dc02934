import { request } from 'node:http'
import { expect } from 'vitest'
import { ensure, get, type Target } from './client.ts'
import { createBudget, createNamespace, probeContainer, untilReady } from './lived-in-workloads.ts'
import { defined, eventually } from './wait.ts'

/** A StatefulSet on the workers, with a claim for each pod, a budget, a NetworkPolicy and a load balancer. */

/** The name of its namespace and of all its objects. */
export const applicationName = 'shop'
export const applicationPolicies = `/apis/networking.k8s.io/v1/namespaces/${applicationName}/networkpolicies`

const core = `/api/v1/namespaces/${applicationName}`
const metadata = { name: applicationName }
const labels = { app: applicationName }
const pods = [0, 1].map((index) => `${applicationName}-${index}`)

/** What a client must find later: at this address, each pod has this value. */
export interface Stored {
  address: string
  value: string
}

/** Starts it and stores a value in each pod. Needs `loadProbe`. */
export async function deployApplication(target: Target): Promise<Stored> {
  await createNamespace(target, applicationName)
  await isolateApplication(target)
  await createBudget(target, applicationName)
  await ensure(target, `${core}/services`, {
    metadata,
    spec: { type: 'LoadBalancer', selector: labels, ports: [{ port: 80, targetPort: 8080 }] },
  })
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '10Mi' } } }
  await ensure(target, `/apis/apps/v1/namespaces/${applicationName}/statefulsets`, {
    metadata,
    spec: {
      replicas: pods.length,
      podManagementPolicy: 'Parallel',
      selector: { matchLabels: labels },
      template: {
        metadata: { labels },
        spec: { terminationGracePeriodSeconds: 1, containers: [probeContainer('store')] },
      },
      volumeClaimTemplates: [{ metadata: { name: 'files' }, spec: claim }],
    },
  })
  await untilReady(target, applicationName, pods.length)
  return eventually('the application stores a value', 30_000, async () => {
    const stored = { address: await applicationAddress(target), value: crypto.randomUUID() }
    await askEveryPod(stored.address, 'PUT', stored.value)
    return stored
  })
}

/** Only the port of its Service is open. */
export const isolateApplication = (target: Target): Promise<void> =>
  ensure(target, applicationPolicies, {
    metadata,
    spec: { podSelector: { matchLabels: labels }, ingress: [{ ports: [{ port: 8080 }] }] },
  })

export async function applicationAddress(target: Target): Promise<string> {
  const { status } = await get<{ status: { loadBalancer: { ingress?: { ip: string }[] } } }>(
    target,
    `${core}/services/${applicationName}`,
  )
  return defined(status.loadBalancer.ingress?.[0]?.ip, 'address of the application')
}

/** Asks from this host, without the API. */
export async function applicationAnswers({ address, value }: Stored): Promise<void> {
  expect(await askEveryPod(address, 'GET')).toEqual(Object.fromEntries(pods.map((pod) => [pod, value])))
}

/** The load balancer chooses a pod at random, so this asks until each has answered. @returns pod → answer */
async function askEveryPod(address: string, method: string, body?: string): Promise<Record<string, string>> {
  const answers: Record<string, string> = {}
  for (let tries = 0; tries < 30 && pods.some((pod) => !(pod in answers)); tries++) {
    const { pod, status, text } = await ask(address, method, body)
    if (status !== 200) throw new Error(`${method} to ${pod}: ${status} ${text}`)
    answers[pod] = text
  }
  expect(Object.keys(answers).sort(), 'the pods that answer').toEqual(pods)
  return answers
}

const ask = (host: string, method: string, body?: string) =>
  new Promise<{ pod: string; status: number | undefined; text: string }>((resolve, reject) => {
    const options = { host, method, path: '/order', agent: false, signal: AbortSignal.timeout(2_000) }
    const sent = request(options, (response) => {
      const pod = String(response.headers['served-by'])
      response
        .toArray()
        .then((parts) => resolve({ pod, status: response.statusCode, text: parts.join('') }), reject)
    })
    sent.once('error', reject).end(body)
  })
