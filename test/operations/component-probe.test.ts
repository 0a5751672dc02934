import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { execa } from 'execa'
import { expect, test } from 'vitest'

/** It is sent on standard input to machines that have none of our files. */
const input = readFileSync(join(import.meta.dirname, '../../src/operations/components/probe.ts'), 'utf8')
const node = [process.execPath, '--no-warnings', '--input-type=module-typescript', '-']

/** In a new PID namespace, the younger process gets a PID that sorts first as text. */
const script = `
start() { echo $(($1 - 1)) >/proc/sys/kernel/ns_last_pid; bash -c 'exec -a daemon sleep 60' & }
start 69; sleep 0.1; start 1000; sleep 0.1
"$@"`

test.runIf(process.getuid?.() === 0)(
  'the probe runs on its own, and does not mistake a child for its daemon',
  async () => {
    const components = [{ name: 'daemon', program: 'daemon', having: '', isUnit: true }]
    const request = {
      stoppedFolder: '/none',
      components,
      until: { state: 'ready', timeoutMs: 30_000, not: [] },
    }
    const inNamespace = ['--pid', '--fork', '--mount-proc', 'sh', '-c', script, 'sh']

    const { stdout } = await execa('unshare', [...inNamespace, ...node, JSON.stringify(request)], {
      input,
      cwd: '/',
    })

    expect(JSON.parse(stdout)).toMatchObject([{ pid: 69, ready: true }])
  },
)
