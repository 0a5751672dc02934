import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { folders } from '../context.ts'

export type EtcdFiles = Readonly<Record<'ca' | 'clientCert' | 'clientKey', string>>

export const etcdFiles: EtcdFiles = {
  ca: join(folders.etcdPki, 'ca.crt'),
  clientCert: join(folders.pki, 'apiserver-etcd-client.crt'),
  clientKey: join(folders.pki, 'apiserver-etcd-client.key'),
}

/** The agent's etcd client credentials, in PEM. */
export async function readEtcdClientPki(
  files = etcdFiles,
): Promise<{ ca: string; cert: string; key: string }> {
  const [ca = '', cert = '', key = ''] = await Promise.all(
    [files.ca, files.clientCert, files.clientKey].map((file) => readFile(file, 'utf8')),
  )
  return { ca, cert, key }
}
