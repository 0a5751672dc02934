import { HoldfastError } from '../../base/errors.ts'

/** An error response from the API server, or the reason why there is no response. */
export class KubeApiError extends HoldfastError {
  /** HTTP status; 0 if there was no response. */
  readonly status: number
  /**
   * Kubernetes' reason (`NotFound`, `AlreadyExists`, `Conflict`, `Forbidden`, `Expired`…), `Unreachable` if the
   * request was not sent, or `Timeout` if it is unknown whether it was carried out.
   */
  readonly reason: string

  constructor(status: number, reason: string, message: string, cause?: unknown) {
    super('kube-api', message, { cause })
    this.name = 'KubeApiError'
    this.status = status
    this.reason = reason
  }
}

export const isKubeReason = (error: unknown, ...reasons: string[]): boolean =>
  error instanceof KubeApiError && reasons.includes(error.reason)

/** From a Status object or any other response. */
export function kubeApiError(status: number, text: string, where: string): KubeApiError {
  let reason = status === 404 ? 'NotFound' : `Http${status}`
  // A health check lists the parts that work, too.
  const failed = text.match(/(?<=^\[-\])\S+/gm)
  let message = (failed ? `not ready: ${failed.join(', ')}` : text).slice(0, 500)
  try {
    const body: unknown = JSON.parse(text)
    if (typeof body === 'object' && body !== null) {
      if ('reason' in body && typeof body.reason === 'string' && body.reason !== '') reason = body.reason
      if ('message' in body && typeof body.message === 'string') message = body.message
    }
  } catch {
    // A balancer's response is not a Status.
  }
  return new KubeApiError(status, reason, `${where}: ${message || reason} (${status})`)
}
