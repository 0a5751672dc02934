import type { X509Certificate } from 'node:crypto'
import { certificateIn } from '../host/certificates.ts'

/**
 * Edits bundles of trusted CAs. Besides the cluster's CA, a kubeconfig may trust others, such as the company CA that
 * issued the endpoint's certificate. Those always stay. Pure.
 */

const certificateBlock = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\s*/g

const blocksIn = (bundle: string): string[] =>
  (bundle.match(certificateBlock) ?? []).map((block) => `${block.trimEnd()}\n`)

const hasSameKey = (one: string, other: string): boolean => {
  const [first, second] = [certificateIn(one), certificateIn(other)]
  return !!first && !!second && first.publicKey.equals(second.publicKey)
}

/** Replaces the copies of a CA that was signed again with the same key. @param caPem only its first certificate counts */
export function withCurrentCopy(
  bundle: string,
  caPem: string,
  isStale: (copy: X509Certificate | undefined) => boolean = () => true,
): string {
  const [current = ''] = blocksIn(caPem)
  return bundle.replace(certificateBlock, (copy) =>
    hasSameKey(copy, current) && isStale(certificateIn(copy)) ? current : copy,
  )
}

/**
 * A bundle without the cluster's CAs. They are recognized by their subjects, which also finds those of a manual rotation.
 * @param crossSignedPem from the key history. It names every earlier CA, whose subject may differ from the current one.
 */
export function otherCasIn(bundle: string, ownPem: string, crossSignedPem = ''): string {
  const subjects = [
    ...blocksIn(ownPem + crossSignedPem).map((block) => certificateIn(block)?.subject),
    ...blocksIn(crossSignedPem).map((block) => certificateIn(block)?.issuer),
  ]
  return blocksIn(bundle)
    .filter((block) => !subjects.includes(certificateIn(block)?.subject))
    .join('')
}

/** Replaces the cluster's CAs. They come first, because kubeadm expects that. */
export const withClusterCas = (bundle: string, formerPem: string, nextPem: string): string =>
  joinedBundles(nextPem, otherCasIn(bundle, formerPem + nextPem))

/** The bundle without the CAs that have the same key as one in `removedPem`. */
export const withoutCas = (bundle: string, removedPem: string): string =>
  blocksIn(bundle)
    .filter((block) => !blocksIn(removedPem).some((removed) => hasSameKey(block, removed)))
    .join('')

/** Both bundles, without duplicates. */
export const joinedBundles = (one: string, other: string): string =>
  [...new Set([...blocksIn(one), ...blocksIn(other)])].join('')

/** Whether the bundle has more than the first CA of `caPem`, which is all that kubeadm leaves in a kubeconfig that it renews. */
export const hasOtherCas = (bundle: string, caPem: string): boolean =>
  blocksIn(bundle).some((block) => !hasSameKey(block, caPem))
