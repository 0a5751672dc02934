import { rm } from 'node:fs/promises'
import { command } from '../command.ts'
import { etcdFiles } from './pki.ts'

/**
 * Saves a member's snapshot. It ends with a checksum, which `etcdutl snapshot restore` verifies. etcd's JSON gateway would
 * take four times as long.
 * @throws HostCommandError; the file does not exist then
 */
export async function saveSnapshot(url: string, file: string, timeoutMs: number): Promise<void> {
  const flags = [
    `--endpoints=${url}`,
    `--cacert=${etcdFiles.ca}`,
    `--cert=${etcdFiles.clientCert}`,
    `--key=${etcdFiles.clientKey}`,
    '--dial-timeout=20s',
  ]
  await rm(file, { force: true })
  await command('etcdctl', [...flags, 'snapshot', 'save', file], { timeoutMs }).finally(() =>
    rm(`${file}.part`, { force: true }),
  )
}
