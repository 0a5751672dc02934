import { useEffect, useState } from 'preact/hooks'
import type { Answer } from '../status/status.ts'

/** The page's client for its server. */

const everyMs = 250
const limitMs = 15_000

/** The overview has neither. */
export interface Place {
  cluster?: string
  fleet?: string
}

/** Moves a token out of the address, so that it is in no bookmark or screenshot. @returns what the address names */
export function readAddress(): Place {
  const words = new URLSearchParams(location.hash.slice(1))
  const token = words.get('token')
  if (token) {
    sessionStorage.setItem('token', token)
    words.delete('token')
    history.replaceState(null, '', `#${words}`)
  }
  const cluster = words.get('cluster')
  return cluster ? { cluster } : { fleet: words.get('fleet') ?? undefined }
}

export const linkTo = (place: { cluster: string } | { fleet: string }): string =>
  `#${new URLSearchParams(place)}`

/** @throws Error with words for the user */
export async function ask<T>(path: string, method = 'GET', body?: unknown): Promise<Answer<T>> {
  const response = await fetch(`/api${path}`, {
    method,
    headers: { authorization: `Bearer ${sessionStorage.getItem('token')}` },
    body: body === undefined ? null : JSON.stringify(body),
    signal: AbortSignal.timeout(limitMs),
  }).catch(() => {
    throw new Error('`holdfast ui` does not answer. If it has ended, start it again and open its new link.')
  })
  const answer = await response.json()
  if (!response.ok) throw new Error(answer.error)
  return answer
}

export interface Live<T> {
  answer?: Answer<T>
  error?: string
}

/** Polls while the page is visible. The last answer stays after an error. */
export function useLive<T>(path: string): Live<T> {
  const [live, setLive] = useState<Live<T>>({})
  useEffect(() => {
    let isOver = false
    async function loop(): Promise<void> {
      while (!isOver) {
        const news: Live<T> | undefined = document.hidden
          ? undefined
          : await ask<T>(path).then(
              (answer) => ({ answer, error: undefined }),
              (error: Error) => ({ error: error.message }),
            )
        if (news && !isOver) setLive((before) => ({ ...before, ...news }))
        await new Promise((resolve) => setTimeout(resolve, news?.error ? 8 * everyMs : everyMs))
      }
    }
    void loop()
    return () => {
      isOver = true
    }
  }, [path])
  return live
}
