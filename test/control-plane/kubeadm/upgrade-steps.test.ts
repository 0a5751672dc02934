import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { kubeletFiles } from '../../../src/control-plane/kubeadm/observe/installation.ts'
import * as draining from '../../../src/control-plane/kubeadm/steps/drain.ts'
import { revertKubelets } from '../../../src/control-plane/kubeadm/steps/revert-kubelet.ts'
import { upgradeNodes } from '../../../src/control-plane/kubeadm/steps/upgrade.ts'
import { seenWith } from './seen.ts'

/* The steps run their real commands on a worker whose file system is a temporary directory. */

const [from, to] = ['1.35.2', '1.36.1']
const hold = '/etc/kubernetes/holdfast-kubelet-hold'
const checkpoint = '/var/lib/kubelet/cpu_manager_state'
let root: string

const read = (path: string): string => readFileSync(join(root, path), 'utf8')
const has = (path: string): boolean => existsSync(join(root, path))
function write(path: string, text: string): void {
  mkdirSync(dirname(join(root, path)), { recursive: true })
  writeFileSync(join(root, path), text, { mode: 0o755 })
}
const kubelet = (version: string): string => `#!/bin/sh\necho Kubernetes v${version}\n`
const running = (): string => /v([\d.]+)/.exec(read('/proc/7/exe'))?.[1] ?? ''

const host = {
  name: 'b',
  writeFile: async (path: string, text: string) => write(path, text),
  async run(words: string[]) {
    const inRoot = (text: string) =>
      text.replaceAll(root, '').replaceAll(/(?<![\w/])\/(var|etc|opt|proc|usr)\//g, `${root}$&`)
    const [program, ...rest] = words.map(inRoot)
    const env = { PATH: `${root}/usr/bin:/usr/bin:/bin` }
    const stdout = execFileSync(program, rest, { env, encoding: 'utf8', stdio: 'pipe' })
    return { stdout: stdout.replaceAll(root, ''), stderr: '' }
  },
}

const contextWith = (goesBack?: string) =>
  ({
    goesBack,
    cluster: { spec: { kubernetesVersion: to } },
    observe: async () => seenWith({ version: to, nodes: { b: { versions: [running()] } } }),
    hostOf: () => host,
    api: async () => ({
      tryGet: async () => undefined,
      get: async () => ({
        status: {
          nodeInfo: { kubeletVersion: `v${running()}` },
          conditions: [{ type: 'Ready', status: 'True' }],
        },
      }),
    }),
    progress: () => {},
    warn: (message: string) => warnings.push(message),
  }) as never

let warnings: string[]
const upgrade = () => upgradeNodes(contextWith(), ['b'])
const revert = () => revertKubelets(contextWith('revert'), ['b'])

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'worker-'))
  warnings = []
  vi.spyOn(draining, 'drain').mockResolvedValue()
  vi.spyOn(draining, 'uncordonHosts').mockResolvedValue()
  // Its administrator has replaced the binaries, and the old kubelet still runs.
  write('/proc/7/exe', kubelet(from))
  write('/usr/bin/kubelet', kubelet(to))
  write(
    '/usr/bin/kubeadm',
    `#!/bin/sh\n[ "$1" = version ] && echo v${to} || echo 'added: true' >${root}${kubeletFiles.config}`,
  )
  write(
    '/usr/bin/systemctl',
    `#!/bin/sh\ncase $1 in show) echo 7;; restart) cp ${root}/usr/bin/kubelet ${root}/proc/7/exe;; esac`,
  )
  for (const absent of ['kubectl', 'dpkg-query', 'rpm', 'restorecon'])
    write(`/usr/bin/${absent}`, '#!/bin/sh\nexit 1')
  write(kubeletFiles.config, 'maxPods: 250\n')
  write(kubeletFiles.flags, 'KUBELET_KUBEADM_ARGS=""\n')
  write(checkpoint, '{}')
})
afterEach(() => {
  vi.restoreAllMocks()
  rmSync(root, { recursive: true })
})

test('a revert puts back what ran before the first attempt, and the next upgrade undoes it', async () => {
  vi.mocked(draining.drain).mockRejectedValueOnce(new Error('killed'))
  await expect(upgrade()).rejects.toThrow('killed')
  await upgrade()
  expect([running(), read(kubeletFiles.config)]).toEqual([to, 'added: true\n'])

  await revert()

  expect([running(), read(kubeletFiles.config)]).toEqual([from, 'maxPods: 250\n'])
  expect([has(hold), has(checkpoint)]).toEqual([true, false])

  await upgrade()

  expect([running(), has(hold), warnings]).toEqual([to, false, []])
})

test('a revert keeps a configuration that was edited after the upgrade, and says so', async () => {
  await upgrade()
  write(kubeletFiles.config, 'maxPods: 300\n')

  await revert()

  expect([running(), read(kubeletFiles.config), warnings.length]).toEqual([from, 'maxPods: 300\n', 1])
})

test('a corrupt copy does not replace the installed kubelet', async () => {
  await upgrade()
  write(`/var/lib/holdfast/kubelets/kubelet-${from}`, '')

  await expect(revert()).rejects.toThrow('not a kubelet')

  expect(read('/usr/bin/kubelet')).toBe(kubelet(to))
})
