import { existsSync } from 'node:fs'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { keyHistoryFile } from '../../host/paths.ts'
import { type KeyHistory, keyHistoryIn, withCrossSigned } from '../../pki/key-history.ts'
import { replaceText, textOf } from '../files.ts'

export const ownKeyHistory = (): KeyHistory => keyHistoryIn(textOf(keyHistoryFile))

/**
 * Restores the cross-signed certificates in apiserver.crt. kubeadm drops them, including when it is run manually.
 * @action keep-files
 */
export async function keepCrossSigned(folder = inKubernetes('pki')): Promise<void> {
  const path = `${folder}/apiserver.crt`
  const present = existsSync(keyHistoryFile) && textOf(path)
  const wanted = present && withCrossSigned(present, ownKeyHistory())
  if (wanted && wanted !== present) await replaceText(path, wanted)
}
