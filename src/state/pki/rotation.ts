import { jsonFormat } from '../../base/format.ts'
import { isObject, object, oneOf, string, struct } from '../../base/shape.ts'
import { type AuthorityName, keys } from '../store/keys.ts'
import { readRecord, type StateStore } from '../store/store.ts'
import { type CertificatePair, certificatesIn, createAuthority, crossSign } from './certificates.ts'

/** A certificate authority, and the other authorities that its cluster trusts at the moment. */
export interface Authority extends CertificatePair {
  /** Every certificate that is accepted. The first one belongs to the key. */
  trustedPem: string
  /**
   * This authority, cross-signed by earlier ones. Apiservers send these certificates for clients that only know an
   * authority from before a rotation, such as pods that started earlier.
   */
  crossSignedPem: string
}

/**
 * New authorities replace the old ones in stages, so that all components accept each other at all times:
 *
 * - `trust`: new certificates still come from the old authorities, but the new ones are accepted as well.
 * - `sign`: new certificates come from the new authorities; the old ones are still accepted.
 * - `retire`: the old authorities are no longer accepted.
 */
export type RotationStage = 'trust' | 'sign' | 'retire'

type Records = Record<AuthorityName, string>

/**
 * Once the authorities have been replaced, this record has them, together, so that they change at the same moment. Their
 * own records only matter before.
 */
export type Rotation = FinishedRotation | RunningRotation

type FinishedRotation = ReturnType<typeof finished>
type RunningRotation = ReturnType<typeof running>

const records = object<Records>({ ca: string, 'front-proxy-ca': string, 'etcd-ca': string })
const finished = struct({ stage: oneOf('done'), present: records })
const running = struct({
  stage: oneOf<RotationStage>('trust', 'sign', 'retire'),
  present: records,
  next: records,
  /**
   * Always empty, and never used; older agents need the field. A certificate of the next authority for the present one
   * would keep everything valid that the present one ever signs.
   */
  back: string,
})

export const rotationFormat = jsonFormat<Rotation>((value, path) =>
  isObject(value) && value.stage === 'done' ? finished(value, path) : running(value, path),
)

/** What an authority's record contains: its certificate, its key, and its cross-signed certificates. */
const recordOf = ({ certPem, keyPem, crossSignedPem }: Omit<Authority, 'trustedPem'>): string =>
  certPem + keyPem + crossSignedPem

/** Undefined if certificate or key are missing. */
export function parseAuthority(text: string): Authority | undefined {
  const [certPem, ...crossSigned] = certificatesIn(text)
  const [keyPem] = /-----BEGIN PRIVATE KEY-----[^-]+-----END PRIVATE KEY-----\n/.exec(text) ?? []
  return certPem && keyPem
    ? { certPem, keyPem, trustedPem: certPem, crossSignedPem: crossSigned.join('') }
    : undefined
}

/** An authority as machines must use it during a rotation. Pure. */
export function duringRotation(
  present: Authority,
  name: AuthorityName,
  rotation: Rotation | undefined,
): Authority {
  const next = rotation && rotation.stage !== 'done' && parseAuthority(rotation.next[name])
  if (!next) return present
  if (rotation.stage === 'retire') return next
  if (rotation.stage === 'sign') return { ...next, trustedPem: next.certPem + present.certPem }
  return { ...present, trustedPem: present.certPem + next.certPem }
}

/** The stage that follows. Pure. */
export function nextStage(rotation: Rotation): Rotation {
  switch (rotation.stage) {
    case 'trust':
      return { ...rotation, stage: 'sign' }
    case 'sign':
      return { ...rotation, stage: 'retire' }
    case 'retire':
      return { stage: 'done', present: rotation.next }
    case 'done':
      return rotation
  }
}

/** Undefined if the authorities are still the first ones. */
export async function readRotation(
  store: Pick<StateStore, 'get'>,
  cluster: string,
): Promise<Rotation | undefined> {
  return readRecord(store, keys.rotation(cluster), rotationFormat)
}

type Authorities = Readonly<Record<AuthorityName, Omit<Authority, 'trustedPem'>>>

const recordsOf = (authorities: Authorities): Records => ({
  ca: recordOf(authorities.ca),
  'front-proxy-ca': recordOf(authorities['front-proxy-ca']),
  'etcd-ca': recordOf(authorities['etcd-ca']),
})

/** The first stage: creates new authorities next to the present ones. */
export async function newRotation(present: Authorities): Promise<Rotation> {
  const [ca, frontProxyCa, etcdCa] = await Promise.all([
    createAuthority(commonNames.ca),
    createAuthority(commonNames['front-proxy-ca']),
    createAuthority(commonNames['etcd-ca']),
  ])
  // Only clients in pods cannot be given the new authorities.
  const crossSignedPem = (await crossSign(present.ca, ca.certPem)) + present.ca.crossSignedPem
  const next = {
    ca: { ...ca, crossSignedPem },
    'front-proxy-ca': { ...frontProxyCa, crossSignedPem: '' },
    'etcd-ca': { ...etcdCa, crossSignedPem: '' },
  }
  return { stage: 'trust', present: recordsOf(present), next: recordsOf(next), back: '' }
}

/** The common names that kubeadm uses. */
export const commonNames: Record<AuthorityName, string> = {
  ca: 'kubernetes',
  'front-proxy-ca': 'front-proxy-ca',
  'etcd-ca': 'etcd-ca',
}
