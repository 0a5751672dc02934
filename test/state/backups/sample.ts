import { type Backup, backupId } from '../../../src/state/backups/backup.ts'

export const sampleBackup = (takenAt: Date, change: Partial<Backup> = {}): Backup => ({
  id: backupId('main', takenAt),
  cluster: 'try',
  uuid: '6f1c3f5e-8f4b-4a2b-9a51-0d7f6f2d1c00',
  etcd: 'main',
  takenAt: takenAt.toISOString(),
  seat: 'a',
  generation: 1,
  term: 3,
  index: 800,
  revision: 700,
  keys: 300,
  restoreMs: 900,
  sizeBytes: 1_000,
  sha256: 'a'.repeat(64),
  etcdVersion: '3.6.16',
  kubernetesVersion: '1.36.3',
  manual: false,
  ...change,
})
