import { HoldfastError } from '../../../base/errors.ts'
import type { CloudStep } from '../../../core/steps.ts'
import type { Daemon } from '../daemon/daemon.ts'
import type { PowerOptions } from '../daemon/power.ts'
import type { StepContext } from '../daemon/steps.ts'
import { type ApiHandler, notFound } from './server.ts'

/**
 * One version for this API, the machine API and the records. Bump it when an earlier release's daemon must not keep
 * running: a command replaces a daemon with a lower version, and refuses to use one with a higher version.
 */
export const daemonProtocol = 5

/** Bump this instead if only the daemon's behaviour changes. Earlier releases can then still use the daemon. */
export const daemonRevision = 5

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
  /** Exits once the response has been sent; with `ifEmpty`, only if no clusters are left. */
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

/** The API on HOLDFAST_HOME/local/cloud.sock, accessible only to the directory's owner. `cloud.ts` is its client. */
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
        await daemon.apply(name, step, context)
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
