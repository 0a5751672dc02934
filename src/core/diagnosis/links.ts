import { masterManifests } from '../plan/host-node.ts'
import type { ExaminedHost, Facts, Kubelet, Pod } from './facts.ts'
import { type Component, isComponent, type Link } from './settings.ts'

/** The chain from boot to a serving API: which links work, regardless of why. Only a request proves that one does. */

export interface LinkState {
  link: Link
  /** Its name in a sentence. */
  subject: string
  state: 'passes' | 'fails' | 'unknown'
  /** Completes the subject. */
  evidence: string
}

type Verdict = Pick<LinkState, 'state' | 'evidence'>

const passes = (how: string): Verdict => ({ state: 'passes', evidence: `works: ${how}` })
const fails = (evidence: string): Verdict => ({ state: 'fails', evidence })
const unknown = (why: string): Verdict => ({ state: 'unknown', evidence: `could not be tested: ${why}` })

export const podOf = ({ pods }: ExaminedHost, component: Component): Pod | undefined =>
  pods.find((pod) => pod.component === component)

/** A master without an etcd of its own uses an external one. */
export const componentsOf = ({ role, etcd }: ExaminedHost): Component[] =>
  role === 'master' ? masterManifests.filter((name) => name !== 'etcd' || etcd) : []

const unitSymptoms = {
  starting: 'has not finished starting',
  crashing: 'keeps exiting',
  stopped: 'is stopped',
  missing: 'is missing',
}

function ofRuntime({ runtime }: ExaminedHost): Verdict {
  const { state, criError, hasAnswered, sockets, socket } = runtime
  if (state === 'running' && criError) return fails('has no CRI')
  // A runtime that Holdfast does not know has a unit of another name.
  if (state !== 'running' && !(state === 'missing' && sockets.includes(socket)))
    return fails(unitSymptoms[state])
  return hasAnswered ? passes('it answers on its socket') : unknown('neither ctr nor crictl got an answer')
}

function ofKubelet({ kubelet: { state, isListening, unready } }: ExaminedHost): Verdict {
  if (state !== 'running') return fails(unitSymptoms[state])
  if (!isListening) return fails(unitSymptoms.starting)
  if (unready) return fails(`is not healthy (${unready})`)
  return unready === '' ? passes('its health check passes') : unknown('it has no health check')
}

const isSandboxError = (pod: Pod): boolean => /sandbox/i.test(pod.startError ?? '')

function ofSandbox({ pods }: ExaminedHost): Verdict {
  const own = pods.filter(({ component, manifestError }) => component && !manifestError)
  const started = own.find(({ isRunning, crash }) => isRunning || crash)
  if (own.some(isSandboxError) || (own.length > 1 && !started)) return fails('do not start')
  return started
    ? { state: 'passes', evidence: `start, as ${started.name} shows` }
    : unknown('none has started')
}

function ofPod(pod: Pod | undefined): Verdict {
  if (!pod?.isRunning) return fails('is not running')
  if (pod.unready) return fails(`is not ready (${pod.unready})`)
  if (pod.crash) return fails('keeps exiting')
  return pod.unready === ''
    ? passes('it answers that it is ready')
    : unknown('it listens, but has not said whether it is ready')
}

export function linksOf(host: ExaminedHost): LinkState[] {
  const { name, role, runtime, endpoint } = host
  if (role === 'none') return []
  const states: LinkState[] = [
    { link: 'runtime', subject: `${runtime.name} on ${name}`, ...ofRuntime(host) },
    { link: 'kubelet', subject: `the kubelet on ${name}`, ...ofKubelet(host) },
    ...(role === 'master'
      ? [{ link: 'sandbox' as const, subject: `pods on ${name}`, ...ofSandbox(host) }]
      : []),
    ...componentsOf(host).map((link) => ({
      link,
      subject: `${link} on ${name}`,
      ...ofPod(podOf(host, link)),
    })),
  ]
  if (!endpoint) return states
  const verdict = endpoint.error
    ? fails(`fails from ${name}`)
    : endpoint.error === ''
      ? passes(`the API is ready for ${endpoint.kubeconfig}`)
      : unknown(`no request from ${name} got an answer`)
  return [
    ...states,
    { link: 'endpoint', subject: `the endpoint ${endpoint.host}:${endpoint.port}`, ...verdict },
  ]
}

const stateOf = (host: ExaminedHost, link: Link): LinkState['state'] | undefined =>
  linksOf(host).find((one) => one.link === link)?.state

export const isBroken = (host: ExaminedHost, link: Link): boolean => stateOf(host, link) === 'fails'
export const isTroubled = (host: ExaminedHost): boolean =>
  linksOf(host).some(({ state }) => state === 'fails')
export const servesApi = (host: ExaminedHost): boolean => stateOf(host, 'kube-apiserver') === 'passes'

/** What clients see. Without an endpoint that could be probed, any apiserver that does not fail counts. */
export function isApiUp({ hosts }: Facts): boolean {
  const errors = hosts.flatMap(({ endpoint }) => endpoint?.error ?? [])
  return errors.length > 0
    ? errors.includes('')
    : hosts.some((host) => host.role === 'master' && !isBroken(host, 'kube-apiserver'))
}

/** The endpoint has answered, but one side does not accept the other's certificate. */
export const isAboutCredentials = (error = ''): boolean => /x509|tls:|logged in|Unauthorized/.test(error)

/** The kubelet rejects every manifest if its node's name cannot be part of a pod's. */
export const isAboutNodeName = ({ name, manifestError }: Pod, { nodeName }: Kubelet): boolean =>
  !!manifestError?.includes(`Invalid value: ${name}-${nodeName}`)

/** What a link itself says about its failure. Empty if it says nothing. */
export function ownErrorOf(host: ExaminedHost, link: Link): string {
  if (link === 'runtime') return host.runtime.criError || host.runtime.crash
  if (link === 'kubelet') return host.kubelet.crash
  if (link === 'endpoint') return host.endpoint?.error ?? ''
  if (link === 'sandbox')
    return (
      (isBroken(host, link) &&
        (host.pods.find(isSandboxError) ?? host.pods.find((pod) => pod.startError))?.startError) ||
      ''
    )
  const pod = isComponent(link) ? podOf(host, link) : undefined
  return (pod?.isRunning ? pod.crash : pod?.startError || pod?.crash) ?? ''
}

/**
 * The links whose failure can explain this one's. A pod that runs no longer needs its kubelet, unless that keeps
 * starting another copy, as under a new node name.
 */
export function dependenciesOf(host: ExaminedHost, link: Link): Link[] {
  if (link === 'host' || link === 'runtime') return ['host']
  if (link === 'kubelet') return ['host', 'runtime']
  if (link === 'sandbox') return ['host', 'runtime', 'kubelet']
  if (link === 'endpoint') return ['host', 'etcd', 'kube-apiserver']
  const pod = podOf(host, link)
  const toStart: Link[] = pod?.isRunning && !pod.crash ? [] : ['runtime', 'kubelet', 'sandbox']
  const toServe: Link[] = link === 'etcd' ? [] : link === 'kube-apiserver' ? ['etcd'] : ['kube-apiserver']
  return ['host', ...toStart, ...toServe]
}

export const hostAt = ({ hosts }: Facts, address: string): ExaminedHost | undefined =>
  hosts.find(({ addresses, etcd }) => addresses.includes(address) || etcd?.address === address)
