import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { localHost } from '../../../src/base/exec/local.ts'
import { isRebootRequired } from '../../../src/control-plane/kubeadm/reboot/observe.ts'

/** One directory stands in for /var/run and for the PATH. */
function askWith(files: Record<string, string>) {
  const dir = mkdtempSync(join(tmpdir(), 'reboot-'))
  for (const [name, text] of Object.entries(files))
    writeFileSync(join(dir, name), `#!/bin/sh\n${text}`, { mode: 0o755 })
  const run = ([, , script]: string[]) =>
    localHost().run(['sh', '-c', `PATH=${dir}\n${script.replaceAll('/var/run', dir)}`])
  return isRebootRequired({ name: 'a', run } as never)
}

const required = 'echo "Reboot is required to fully utilize these updates."; exit 1'
const noPlugin = 'echo "No such command: needs-restarting." >&2; exit 1'

test.each([
  ['nothing asks', {}, false],
  ['Debian', { 'reboot-required': '' }, true],
  ['SUSE', { 'reboot-needed': '' }, true],
  ['RHEL, updated', { dnf: required }, true],
  ['RHEL, unchanged', { dnf: 'echo "Reboot should not be necessary."' }, false],
  ['yum', { 'needs-restarting': required }, true],
  ['a patch that creates the file', { dnf: noPlugin, 'reboot-required': '' }, true],
])('whether a reboot is required: %s', async (_, files, expected) => {
  expect(await askWith(files)).toBe(expected)
})

test('a failure of dnf counts as neither yes nor no', async () => {
  await expect(askWith({ dnf: noPlugin })).rejects.toThrow('No such command')
})
