import { HoldfastError } from '../../../base/errors.ts'
import type { CloudStep } from '../../../core/steps.ts'
import type { Daemon } from '../daemon/daemon.ts'
import type { PowerOptions } from '../daemon/power.ts'
import type { StepContext } from '../daemon/steps.ts'
import { type ApiHandler, notFound } from './server.ts'

/**
 * The version of this API, of the machines' API and of the records together. Raise it when the process of an earlier
 * release must not keep running: a command replaces a process with a lower number, and refuses one with a higher number.
 */
export const daemonProtocol = 5

/** Raise this instead if only the process's behaviour changes. Commands of earlier releases can then still use it. */
export const daemonRevision = 3

export interface DaemonStatus {
  pid: number
  revision?: number
  version: string
  /** Missing for protocol 1. */
  protocol?: number
  clusters: number
}

interface OperatorCalls {
  daemon: Daemon
  version: string
  /** Ends the process once the answer has been sent; with `ifEmpty` only if no clusters are left. */
  stop(options: { ifEmpty: boolean }): boolean
  /** Called for each request. */
  used(): void
}

/** Body of `POST /clusters/NAME/steps`. */
export interface StepRequest {
  step: CloudStep
  context: StepContext
}

/** Body of `POST /machines/ID/power`. */
export interface PowerRequest {
  action: 'kill' | 'reboot'
  options?: PowerOptions
}

/** The API on HOME/local/cloud.sock, which only the home's owner can reach. `cloud.ts` is its client. */
export function operatorApi({ daemon, version, stop, used }: OperatorCalls): ApiHandler {
  return async (request) => {
    used()
    const { method, parts, body } = request
    const [kind = '', name = '', verb = ''] = parts
    switch (`${method} ${kind}/${verb}`) {
      case 'GET status/':
        return {
          pid: process.pid,
          version,
          protocol: daemonProtocol,
          revision: daemonRevision,
          clusters: daemon.clusters().length,
        } satisfies DaemonStatus
      case 'GET clusters/':
        return name === '' ? daemon.clusters() : await daemon.observe(name)
      case 'GET clusters/endpoint-targets':
        return await daemon.endpointTargets(name)
      case 'POST clusters/steps': {
        const { step, context } = body as StepRequest
        if (!step?.action || !context?.storeUrl)
          throw new HoldfastError('bad-request', 'A step needs an action and a store')
        await daemon.carryOut(name, step, context)
        return { clusters: daemon.clusters().length }
      }
      case 'POST clusters/refresh-network':
        return await daemon.refresh(name, (body as { storeUrl: string }).storeUrl)
      case 'GET machines/':
        return daemon.machine(name)
      case 'POST machines/power': {
        const { action, options } = body as PowerRequest
        await daemon.power(name, action, options)
        return undefined
      }
      case 'POST machines/release-volumes':
        return await daemon.releaseVolumes(name)
      case 'POST stop/':
        return { stops: stop({ ifEmpty: (body as { ifEmpty?: boolean } | undefined)?.ifEmpty === true }) }
      default:
        throw notFound(request)
    }
  }
}
