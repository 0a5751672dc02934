import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { chmod, mkdir, mkdtemp, rename, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { runCommand } from '../assets/command.ts'
import type { MachineAssets } from '../assets/machine-assets.ts'
import { realMachineFiles } from './real-machine.ts'

type Sources = Pick<MachineAssets, 'binDir' | 'cniDir' | 'containerdTemplate'>

const timeoutMs = 600_000

/**
 * Everything that turns a bare Debian or Ubuntu into a machine for Kubernetes, to be unpacked at `/`: programs, images
 * and services. Made once for the same contents, and kept in the cache. Returns its path.
 */
export async function machineArchive(sources: Sources, cache: string): Promise<string> {
  const { binDir, cniDir, containerdTemplate } = sources
  const folders = {
    'opt/holdfast/bin': binDir,
    'opt/cni/bin': cniDir,
    'var/lib/containerd': containerdTemplate,
  }
  const id = createHash('sha256')
    .update(JSON.stringify([folders, realMachineFiles]))
    .digest('hex')
    .slice(0, 12)
  const path = join(cache, 'machines', `machine-${id}.tar.gz`)
  if (existsSync(path)) return path
  await mkdir(dirname(path), { recursive: true })
  const draft = await mkdtemp(`${path}.`)
  try {
    const root = join(draft, 'root')
    for (const [name, text] of Object.entries(realMachineFiles)) {
      await mkdir(dirname(join(root, name)), { recursive: true, mode: 0o755 })
      await writeFile(join(root, name), text, { mode: name.includes('kubelet.service') ? 0o600 : 0o644 })
    }
    for (const [name, source] of Object.entries(folders)) {
      await mkdir(dirname(join(root, name)), { recursive: true, mode: 0o755 })
      await runCommand('cp', ['--archive', '--link', '--', source, join(root, name)], { timeoutMs })
    }
    await chmod(root, 0o755)
    const packed = join(draft, 'packed')
    const words = ['--create', '--use-compress-program=gzip -1', '--owner=0', '--group=0', `--file=${packed}`]
    // tar ends with 1 if files got another link meanwhile: a machine of the local cloud was made from them.
    const tolerant = 'tar "$@" || [ $? = 1 ]'
    await runCommand('sh', ['-c', tolerant, 'sh', ...words, `--directory=${root}`, '.'], { timeoutMs })
    await rename(packed, path)
  } finally {
    await rm(draft, { recursive: true, force: true })
  }
  return path
}
