import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'

const script = join(import.meta.dirname, 'support/network-policies.ts')

// Kernels without br_netfilter pass no bridged frame through nftables' chains for IP.
const filtersBridges = existsSync('/proc/sys/net/bridge/bridge-nf-call-iptables')

test.runIf(filtersBridges)('a node lets through what policies allow', async () => {
  const inside = 'mount -t tmpfs tmpfs /run && mkdir /run/netns && mount -t tmpfs tmpfs /var/lib && exec "$@"'
  const words = ['--net', '--mount', 'sh', '-c', inside, 'sh', process.execPath, script]
  const { stdout } = await promisify(execFile)('unshare', words, { timeout: 60_000, killSignal: 'SIGKILL' })

  const { before, ...seen } = JSON.parse(stdout) as Record<string, string[]>

  expect(before).toHaveLength(14)
  const egressLimited = [
    'db → web:80',
    'db → web:81',
    'far → web:80',
    'web → far',
    'db → Service of web',
    'web → its own Service',
    'web → its node',
    'db → a VXLAN of its own',
    'node → web',
  ]
  expect(seen).toEqual({
    'after a boot': ['node → web'],
    'default deny': ['web → its own Service', 'db → a VXLAN of its own', 'node → web'],
    // Neither an agent that restarts nor a new list of the same pods loads any rules.
    isUntouched: true,
    'from db to http': [
      'db → web:80',
      'web → db',
      'web → far',
      'db → Service of web',
      'web → its own Service',
      'web → its node',
      'db → a VXLAN of its own',
      'node → web',
    ],
    'to all but db': egressLimited,
    'web has no sandbox': ['db → a VXLAN of its own', 'node → web'],
    'its sandbox is known': egressLimited,
    after: before?.filter((connection) => !connection.includes('tunnel')),
    reasons: [],
    tables: ['table ip proxy', 'table inet holdfast-policies'],
  })
})
