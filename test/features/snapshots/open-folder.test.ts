import { chownSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { closeBroken } from '../../../src/features/snapshots/open/folder.ts'

const user = 4_000_001

test.runIf(process.geteuid?.() === 0)(
  'a user cleans up their own snapshots, and leaves those that root opened under sudo',
  async () => {
    // The user cannot enter the tests' own temporary directory.
    const parent = mkdtempSync('/tmp/holdfast-open-')
    onTestFinished(() => rmSync(parent, { recursive: true }))
    for (const name of ['demo_root', 'shop_user']) {
      mkdirSync(join(parent, name), { mode: 0o700 })
      writeFileSync(join(parent, name, 'kubeconfig'), '')
    }
    for (const path of [parent, join(parent, 'shop_user')]) chownSync(path, user, user)

    process.seteuid(user)
    await closeBroken(parent).finally(() => process.seteuid(0))

    expect(readdirSync(parent)).toEqual(['demo_root'])
  },
)
