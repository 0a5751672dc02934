import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { HoldfastError } from '../../../base/errors.ts'
import { until } from '../../../base/until.ts'
import { firstCertificate, isIssuedBy } from '../../../state/pki/certificates.ts'
import { parseKubeconfig, renderKubeconfig } from '../../../state/pki/kubeconfig.ts'
import { command } from '../../command.ts'
import { folders, kubeletConf } from '../../context.ts'
import { readIfThere, writeDurably } from '../../files.ts'
import { kubeletAgeMs } from '../../kubelet-unit.ts'
import { isStopped } from '../../stopped.ts'
import { kubeletPem } from '../kubernetes.ts'

/** With this file and no kubelet.conf, kubelet runs TLS bootstrapping, as it does when a node joins. */
const bootstrapConf = '/etc/kubernetes/bootstrap-kubelet.conf'
const serverPem = '/var/lib/kubelet/pki/kubelet-server-current.pem'
const timeoutMs = 90_000
/** By then, kubelet's pauses between attempts are longer than a restart. */
const restartAfterMs = 18_000
/** A restart discards a pending certificate request, so an agent that keeps crashing must not repeat it. */
const restartedMark = '/run/holdfast-kubelet-restarted'

/** kubelet then exits at every start. During a renewal, it has the bootstrap file instead. */
export const hasLostKubeletCertificate = (): boolean => !existsSync(kubeletPem) && !existsSync(bootstrapConf)

/** Gets new kubelet certificates unless the current signing CA has already issued them. */
export async function renewKubelet(): Promise<void> {
  const authority = firstCertificate((await readIfThere(join(folders.pki, 'ca.crt'))) ?? '')
  const isOld = async (file: string): Promise<boolean> => {
    const certPem = firstCertificate((await readIfThere(file)) ?? '')
    return !certPem || !isIssuedBy(certPem, authority)
  }
  const [renewsClient, renewsServer] = await Promise.all([kubeletPem, serverPem].map(isOld))
  if (!renewsClient && !renewsServer) return
  // If this is interrupted, kubelet finds the file at its next start.
  if (renewsClient) await bootstrapWithCurrentCertificate()
  if (renewsServer) await rm(serverPem, { force: true })
  await command('systemctl', ['restart', 'kubelet'])
  const isRenewed = async (): Promise<boolean> => !(await isOld(kubeletPem)) && !(await isOld(serverPem))
  if (!(await until(isRenewed, { timeoutMs, everyMs: 200 }))) {
    throw new HoldfastError(
      'kubelet-not-renewed',
      `kubelet did not get a new certificate within ${timeoutMs / 1000} s`,
      { remedy: 'Check `holdfast kubectl get csr`, then rerun the command.' },
    )
  }
  await rm(bootstrapConf, { force: true })
}

/**
 * A master's kubelet starts before its apiserver, and backs off on every request. It asks for its serving certificate
 * only once it has a Node, so one without that certificate is still behind. It is restarted at most once per boot.
 * A recovery restarts the agent but not kubelet, so the time comes from systemd.
 * @action boot-machine
 */
export async function restartKubeletIfUncertified(): Promise<void> {
  await sleep(Math.max(0, restartAfterMs - (await kubeletAgeMs())))
  if ((await readIfThere(serverPem)) !== undefined || isStopped('kubelet') || existsSync(restartedMark))
    return
  await command('systemctl', ['restart', 'kubelet'])
  await writeDurably(restartedMark, '')
}

async function bootstrapWithCurrentCertificate(): Promise<void> {
  const [conf, pem, authorities] = await Promise.all(
    [kubeletConf, kubeletPem, join(folders.pki, 'ca.crt')].map(readIfThere),
  )
  // An earlier attempt was interrupted after it removed them.
  if (!conf || !pem) return
  const bootstrap = renderKubeconfig({
    cluster: 'cluster',
    user: 'kubelet',
    context: 'kubelet',
    server: parseKubeconfig(conf, kubeletConf).server,
    caPem: authorities ?? '',
    certPem: pem,
    keyPem: pem,
  })
  await writeDurably(bootstrapConf, bootstrap)
  await rm(kubeletConf, { force: true })
  await rm(kubeletPem, { force: true })
}
