import { totalmem } from 'node:os'
import { command } from '../command.ts'
import { writeIfChanged } from '../files.ts'

const unit = 'holdfast-workloads.service'
/** Empty after a boot, so that only the agent starts the process. systemd reads a new unit without a reload. */
const unitFolder = '/run/systemd/system'

/**
 * How systemd runs the workloads process. Its heap may grow to a quarter of the machine's memory. When memory runs out,
 * the kernel kills it after most pods, but before the agent and the control plane.
 */
const workloadsUnit = (memoryBytes: number): string => `[Unit]
Description=Holdfast workloads: policies, Services, claims and add-ons
StartLimitIntervalSec=0

[Service]
Environment=NODE_ENV=production MALLOC_ARENA_MAX=1 MALLOC_TRIM_THRESHOLD_=65536 UV_THREADPOOL_SIZE=2
ExecStart=/opt/holdfast/node --optimize-for-size --max-old-space-size=${Math.max(256, Math.floor(memoryBytes / 2 ** 22))} --v8-pool-size=1 /opt/holdfast/agent.cjs workloads
Restart=always
RestartSec=2
OOMScoreAdjust=100
`

export interface ProcessControl {
  /** Does nothing if it runs. */
  start(): Promise<void>
  kill(): Promise<void>
}

/** The workloads process as a unit of systemd, which starts it again whenever it ends. */
export const workloadsProcess: ProcessControl = {
  async start() {
    await writeIfChanged(`${unitFolder}/${unit}`, workloadsUnit(totalmem()), 0o644)
    await command('systemctl', ['start', '--no-block', unit])
  },
  async kill() {
    await command('systemctl', ['kill', '--signal=KILL', unit])
  },
}
