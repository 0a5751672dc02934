import { stat } from 'node:fs/promises'
import { admissionTimeoutMs } from '../../controlplane/admission.ts'
import { fromKubeconfig, type KubeApi } from '../../controlplane/api.ts'

/** A client with this machine's rights. It reads the certificate when it is created, so a renewed one gets a new client. */
export function ownApi(kubeconfig: string): () => Promise<KubeApi> {
  let made: { client: KubeApi; mtimeMs: number } | undefined
  return async () => {
    const { mtimeMs } = await stat(kubeconfig)
    if (made?.mtimeMs !== mtimeMs) {
      made = {
        client: await fromKubeconfig(kubeconfig, { timeoutMs: 5_000, writeTimeoutMs: admissionTimeoutMs }),
        mtimeMs,
      }
    }
    return made.client
  }
}
