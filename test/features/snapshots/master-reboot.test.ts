import { execFileSync, spawnSync } from 'node:child_process'
import { globSync } from 'node:fs'
import { expect, test } from 'vitest'
import { onMaster } from '../../../src/features/snapshots/open/master.ts'
import { directoryHost } from '../../control-plane/kubeadm/revisions/hosts.ts'

const hasTmpfiles = spawnSync('systemd-tmpfiles', ['--version']).status === 0

test.runIf(hasTmpfiles)('a master’s next boot removes a snapshot that was being loaded', async () => {
  const master = directoryHost('master')
  master.write('/var/lib/holdfast/member.json', '{}')
  const host = {
    name: 'master',
    run: async ([, flag]: string[]) => ({ stdout: flag === '--file-system' ? '4096 1000000 900000' : '' }),
    readFile: async () => '',
    writeFile: async (path: string, text: string) => master.write(path, text),
    async upload(_: string, path: string) {
      master.write(path, 'Secrets')
      throw new Error('the master lost power')
    },
  }
  const scratch = await onMaster({ host: async () => host } as never, 'master', '0123abcd')
  await expect(scratch.restore(import.meta.filename)).rejects.toThrow('lost power')
  function filesAfter(...flags: string[]): string[] {
    execFileSync('systemd-tmpfiles', [`--root=${master.path('')}`, '--create', '--remove', ...flags])
    return globSync('**/*.*', { cwd: master.path('') }).filter((name) => !name.endsWith('.d'))
  }

  // Package upgrades run it too.
  expect(filesAfter()).toContain('var/lib/holdfast/open/0123abcd/snapshot.db')
  expect(filesAfter('--boot')).toEqual(['var/lib/holdfast/member.json'])
})
