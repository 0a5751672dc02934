import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { command } from '../../../agent/command.ts'
import { agentFiles } from '../../../agent/tasks/protocol.ts'
import { HoldfastError, hasCode, messageOf, succeeds } from '../../../base/errors.ts'
import { makeFolder, readIfThere, writeDurably } from '../../../base/system/files.ts'
import { until } from '../../../base/until.ts'
import { expiredCertificate } from './certificate.ts'
import { fillDisk, prepareDataLoss, slowDisk } from './disk.ts'
import { type FaultRequest, faultFiles, faultUnit, type MachineFault } from './fault.ts'
import { dropRules, dropTable, sshPortsIn } from './packets.ts'
import { cannotInject, hang, machineFreezer, pidOf } from './processes.ts'
import { saveUndo, signal, undoAll } from './undo.ts'

/** A fault lasts as long as its systemd unit. However the unit stops, systemd runs the saved undo steps. */

const orderFile = join(faultFiles.folder, 'order.json')
const outcomeFile = join(faultFiles.folder, 'outcome.json')
const injectTimeoutMs = 30_000
const repeatEveryMs = 250

type Outcome = { atMs: number } | { code: string; message: string }

/** @returns how long ago the fault began, because the workstation's clock may differ */
export async function startFault(order: FaultRequest): Promise<{ agoMs: number }> {
  await stopFault()
  makeFolder(faultFiles.folder)
  await writeDurably(orderFile, JSON.stringify(order))
  const self = [agentFiles.node, faultFiles.program]
  await command('systemd-run', [
    `--unit=${faultUnit}`,
    '--collect',
    '--quiet',
    `--property=RuntimeMaxSec=${Math.ceil((order.forMs + injectTimeoutMs) / 1000)}`,
    `--property=ExecStopPost=${self.join(' ')} undo`,
    ...self,
    'hold',
  ])
  const text = await until(() => readIfThere(outcomeFile), { timeoutMs: injectTimeoutMs, everyMs: 20 })
  const outcome: Outcome = text
    ? JSON.parse(text)
    : { code: 'fault-failed', message: `${faultUnit} did not respond within ${injectTimeoutMs / 1000} s` }
  if ('atMs' in outcome) return { agoMs: Date.now() - outcome.atMs }
  await stopFault()
  if (outcome.code === 'drill-refused') throw new HoldfastError('drill-refused', outcome.message)
  throw new HoldfastError('fault-failed', outcome.message)
}

/** Ends the fault, if there is one, and leaves nothing behind. */
export async function stopFault(): Promise<void> {
  await command('systemctl', ['stop', faultUnit]).catch((error: unknown) => {
    if (!messageOf(error).includes('not loaded')) throw error
  })
  // Needed after a reboot, or if the unit's own undo failed.
  await undoAll()
  await rm(faultFiles.folder, { recursive: true, force: true })
}

/** The unit's process. */
export async function holdFault(): Promise<void> {
  const { fault, forMs }: FaultRequest = JSON.parse(await readFile(orderFile, 'utf8'))
  const report = (outcome: Outcome) => writeDurably(outcomeFile, JSON.stringify(outcome))
  try {
    const inject = await prepare(fault)
    const [atMs, endMs] = [Date.now(), performance.now() + forMs]
    await inject()
    await report({ atMs })
    while (performance.now() < endMs) {
      await sleep(Math.min(repeatEveryMs, endMs - performance.now()))
      if (fault.kind === 'hang-machine') await inject()
    }
  } catch (error) {
    const isRefusal = hasCode(error, 'drill-refused')
    await report({ code: isRefusal ? error.code : 'fault-failed', message: messageOf(error) })
  }
}

/**
 * Does the slow preparations, which change nothing.
 * @returns a function that injects the fault
 */
async function prepare(fault: MachineFault): Promise<() => Promise<unknown>> {
  switch (fault.kind) {
    case 'kill':
    case 'hang': {
      const pid = await pidOf(fault.component)
      return async () => (fault.kind === 'kill' ? signal(pid, 'SIGKILL') : hang([pid]))
    }
    case 'hang-machine': {
      const [silence, hangAll] = [await prepareUnitStop(fault.silences), machineFreezer()]
      let silenced: Promise<unknown> | undefined
      return async () => {
        silenced ??= silence()
        await silenced
        await hangAll()
      }
    }
    case 'lose-data':
      return prepareDataLoss()
    case 'drop-packets': {
      await command('nft', ['--version']).catch(() => {
        throw cannotInject('nft is missing. Install the nftables package')
      })
      const rules = dropRules(fault, sshPortsIn(await command('ss', ['--no-header', '-ltnp'])))
      await command('nft', ['--check', rules]).catch((error: unknown) => {
        throw cannotInject(`nft rejected the rules: ${messageOf(error)}`)
      })
      const silence = await prepareUnitStop(fault.silences)
      await saveUndo({ do: 'delete-table', table: dropTable })
      return async () => {
        await command('nft', [rules])
        await silence()
      }
    }
    case 'fill-disk':
      return () => fillDisk(fault.isOnVolume)
    case 'slow-disk':
      return () => slowDisk(fault.writesPerSecond)
    case 'expire-certificate':
      return expiredCertificate()
    case 'hide-store':
      return () => hideStore(fault.folder)
  }
}

/** @returns a function that stops this unit, if it is currently running */
async function prepareUnitStop(unit: string | undefined): Promise<() => Promise<unknown>> {
  if (!unit || !(await succeeds(command('systemctl', ['is-active', unit])))) return async () => {}
  await saveUndo({ do: 'start-unit', unit })
  return () => command('systemctl', ['stop', unit])
}

/** Also restarts the agent, which would otherwise keep its open connections. */
async function hideStore(folder: string): Promise<void> {
  const source = 'holdfast-drill'
  await saveUndo({ do: 'unmount', folder, source })
  await command('mount', ['--types=tmpfs', '--read-only', source, folder])
  await command('systemctl', ['try-restart', '--no-block', 'holdfast-agent'])
}
