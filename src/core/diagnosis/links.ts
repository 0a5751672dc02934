import { masterManifests } from '../plan/host-node.ts'
import type { Component, Facts, HostFacts, Pod } from './facts.ts'
import type { Link } from './finding.ts'

/** Which links work, regardless of why. */

export interface LinkState {
  link: Link
  /** Its name in a sentence. */
  subject: string
  /** Completes the subject. Empty if it works, and undefined if that is unknown. */
  symptom: string | undefined
}

export const podOf = ({ pods }: HostFacts, component: Component): Pod | undefined =>
  pods.find((pod) => pod.component === component)

/** A master without an etcd of its own uses an external one. */
export const componentsOf = ({ role, etcd }: HostFacts): Component[] =>
  role === 'master' ? masterManifests.filter((name) => name !== 'etcd' || etcd) : []

const unitSymptoms = { running: '', crashing: 'keeps exiting', stopped: 'is stopped', missing: 'is missing' }

function runtimeSymptom({ runtime }: HostFacts): string {
  if (runtime.state === 'running') return runtime.criError ? 'has no CRI' : ''
  // A runtime that Holdfast does not know has a unit of another name.
  return runtime.state === 'missing' && runtime.sockets.includes(runtime.socket)
    ? ''
    : unitSymptoms[runtime.state]
}

function podSymptom(pod: Pod | undefined): string | undefined {
  if (!pod?.isRunning) return 'is not running'
  return pod.unready ? `is not ready (${pod.unready})` : pod.crash ? 'keeps exiting' : ''
}

export function linksOf(host: HostFacts): LinkState[] {
  const { name, role, runtime, kubelet, endpoint } = host
  if (role === 'none') return []
  const states: LinkState[] = [
    { link: 'runtime', subject: `${runtime.name} on ${name}`, symptom: runtimeSymptom(host) },
    {
      link: 'kubelet',
      subject: `the kubelet on ${name}`,
      symptom: unitSymptoms[kubelet.state] || (kubelet.isListening ? '' : 'has not finished starting'),
    },
    ...componentsOf(host).map((link) => ({
      link,
      subject: `${link} on ${name}`,
      symptom: podSymptom(podOf(host, link)),
    })),
  ]
  if (!endpoint) return states
  const symptom = endpoint.error && `fails from ${name}`
  return [...states, { link: 'endpoint', subject: `the endpoint ${endpoint.host}:${endpoint.port}`, symptom }]
}

export const isBroken = (host: HostFacts, link: Link): boolean =>
  linksOf(host).some((state) => state.link === link && state.symptom)

export const servesApi = (host: HostFacts): boolean =>
  host.role === 'master' && !isBroken(host, 'kube-apiserver')

/** What clients see. Without an endpoint that could be probed, any apiserver counts. */
export function isApiUp({ hosts }: Facts): boolean {
  const errors = hosts.flatMap(({ endpoint }) => endpoint?.error ?? [])
  return errors.length > 0 ? errors.includes('') : hosts.some(servesApi)
}

/**
 * The links whose failure can explain this one's. A pod that runs no longer needs its kubelet, unless that keeps
 * starting another copy, as under a new node name.
 */
export function dependenciesOf(host: HostFacts, link: Link): Link[] {
  if (link === 'host' || link === 'runtime') return ['host']
  if (link === 'kubelet') return ['host', 'runtime']
  if (link === 'endpoint') return ['host', 'etcd', 'kube-apiserver']
  const pod = podOf(host, link)
  const toStart: Link[] = pod?.isRunning && !pod.crash ? [] : ['runtime', 'kubelet']
  const toServe: Link[] = link === 'etcd' ? [] : link === 'kube-apiserver' ? ['etcd'] : ['kube-apiserver']
  return ['host', ...toStart, ...toServe]
}

export const hostAt = ({ hosts }: Facts, address: string): HostFacts | undefined =>
  hosts.find(({ addresses, etcd }) => addresses.includes(address) || etcd?.address === address)
