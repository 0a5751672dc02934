import { existsSync } from 'node:fs'
import type { Gate } from '../../../../agent/actions/gate.ts'
import { command } from '../../../../agent/command.ts'
import { recordEvent } from '../../../../agent/events/record.ts'
import { clusterAdmin } from '../../../../agent/installed/access.ts'
import { collectionOf, pathOf } from '../../../../agent/installed/manifest.ts'
import { messageOf } from '../../../../base/errors.ts'
import { isKubeReason, type KubeApi, kubeApi } from '../../../../kube/api/api.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { serverIn } from '../../../../kube/kubeadm/static-pod.ts'
import {
  type CertificatePair,
  firstCertificate,
  issueCertificate,
  verifyPair,
} from '../../../../state/pki/certificates.ts'
import { kubeletPaths } from '../../host/paths.ts'
import { textOf } from '../files.ts'
import { ownPause } from '../master/own-state.ts'
import { isKubeletCrashing } from '../node/kubelet-restarts.ts'
import { writeKubeletCertificate } from '../rescue.ts'
import { readOtherCas } from './kubeconfigs.ts'

/** A host with the CA key gives kubelet and the administrators their access to the API back. */

/** Undefined if the CA is external. */
function ownAuthority(): CertificatePair | undefined {
  const certPem = firstCertificate(textOf(inKubernetes('pki/ca.crt')) ?? '')
  const keyPem = textOf(inKubernetes('pki/ca.key'))
  return certPem && keyPem && verifyPair(certPem, keyPem) ? { certPem, keyPem } : undefined
}

/** With a bootstrap kubeconfig, kubelet requests a certificate itself. Without its configuration, a disk is missing. */
const hasLostCertificate = (): boolean =>
  !existsSync(kubeletPaths.client) &&
  !existsSync(inKubernetes('bootstrap-kubelet.conf')) &&
  existsSync(kubeletPaths.config) &&
  !!textOf(kubeletPaths.kubeconfig)?.includes(kubeletPaths.client)

export async function keepKubeletCertificate(gate: Gate, node: string): Promise<void> {
  const ca = hasLostCertificate() && (await isKubeletCrashing()) && !(await ownPause()) && ownAuthority()
  if (!ca) return gate.attempt('renew-kubelet', undefined)
  const reason = `${kubeletPaths.client} is missing`
  const act = async (): Promise<void> => {
    const subject = { commonName: `system:node:${node}`, organizations: ['system:nodes'] }
    const { certPem, keyPem } = await issueCertificate(ca, { ...subject, usages: 'client' })
    await writeKubeletCertificate(certPem + keyPem)
    recordEvent('CertificatesRenewed', `renewed kubelet's certificate: ${reason}`)
    await command('systemctl', ['try-restart', '--no-block', 'kubelet'])
  }
  await gate.attempt('renew-kubelet', { reason, act })
}

/**
 * Does at once what the next start of an apiserver would do. A deleted binding stays deleted, because that is how
 * kubeadm's administrators revoke a leaked admin.conf.
 */
export async function keepAdminRole(gate: Gate, api: () => Promise<KubeApi>): Promise<void> {
  // A refusal also names the role that a binding lacks.
  const isMissing = await (await api()).get(pathOf(clusterAdmin)).then(
    () => false,
    (error: unknown) => messageOf(error).includes('"cluster-admin" not found'),
  )
  const ca = isMissing && ownAuthority()
  const remedy = ca ? { reason: 'it was deleted', act: () => createAdminRole(ca) } : undefined
  await gate.attempt('restore-admin-role', remedy)
}

/** Only system:masters bypasses RBAC. Its key stays in memory. */
async function createAdminRole(ca: CertificatePair): Promise<void> {
  const subject = { commonName: 'holdfast-agent', organizations: ['system:masters'] }
  const { certPem, keyPem } = await issueCertificate(ca, { ...subject, usages: 'client', days: 1 })
  const api = kubeApi({
    server: serverIn(textOf(inKubernetes('admin.conf'))) ?? '',
    ca: `${textOf(inKubernetes('pki/ca.crt'))}\n${await readOtherCas()}`,
    cert: certPem,
    key: keyPem,
  })
  try {
    await api.create(collectionOf(clusterAdmin), clusterAdmin)
    recordEvent('AdminRoleRestored', 'recreated the ClusterRole cluster-admin')
  } catch (error) {
    if (!isKubeReason(error, 'AlreadyExists')) throw error
  } finally {
    api.close()
  }
}
