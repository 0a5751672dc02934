import { readFileSync } from 'node:fs'
import { createSecureContext, type SecureContext } from 'node:tls'
import { readEtcdClientPki } from '../../../../agent/etcd/client-pki.ts'
import { print } from '../../../../agent/program.ts'
import { ports } from '../../../../base/constants.ts'
import type { Link } from '../../../../core/healing/pool.ts'
import {
  flagIn,
  type Manifests,
  mainContainer,
  mountsOf,
  onHost,
  sharedPod,
} from '../../../../kube/kubeadm/static-pod.ts'
import { keptManifests } from '../master/static-pods.ts'
import { type PeerTest, testPeerPort, testPort, worstOf } from './links.ts'

/** The host paths of the certificate that this host's member shows to its peers, if it has a manifest with one. Pure. */
export function peerFilesIn(manifests: Manifests): { cert: string; key: string } | undefined {
  const pod = sharedPod(manifests.etcd)
  const mounts = mountsOf(pod, mainContainer(pod, 'etcd'))
  const pathOf = (flag: string): string | undefined => {
    const inPod =
      flagIn(manifests, 'etcd', `peer-client-${flag}`) ?? flagIn(manifests, 'etcd', `peer-${flag}`)
    return inPod && onHost(inPod, mounts)
  }
  const [cert, key] = [pathOf('cert-file'), pathOf('key-file')]
  return cert && key ? { cert, key } : undefined
}

/** @returns a function that builds a TLS context again only after a renewal */
function contextCache(): (pki: { cert: string; key: string; ca?: string }) => SecureContext {
  let last: { text: string; context: SecureContext } | undefined
  return (pki) => {
    const text = pki.cert + pki.key
    if (last?.text !== text) last = { text, context: createSecureContext(pki) }
    return last.context
  }
}

/** @returns a function that tests both etcd ports at an address, and logs why a port that accepts connections fails */
export function linkTester(): (address: string) => Promise<Link> {
  const [asClient, asPeer] = [contextCache(), contextCache()]
  const reasons = new Map<string, string | undefined>()
  const { client, peer } = ports.etcd.main

  async function testPeer(address: string, clientContext: SecureContext): Promise<PeerTest> {
    const files = peerFilesIn(keptManifests())
    if (!files) return { link: await testPort(address, peer, clientContext) }
    const context = asPeer({ cert: readFileSync(files.cert, 'utf8'), key: readFileSync(files.key, 'utf8') })
    return testPeerPort(address, peer, context)
  }

  return async (address) => {
    const context = asClient(await readEtcdClientPki())
    const [toClient, { link, reason }] = await Promise.all([
      testPort(address, client, context),
      testPeer(address, context),
    ])
    if (reason && reason !== reasons.get(address)) print(`cannot connect to ${address}:${peer}: ${reason}`)
    reasons.set(address, reason)
    return worstOf([toClient, link])
  }
}
