import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { ClusterView, Offer } from '../../status/status.ts'
import { type Choose, Drills, JobPanel, Question } from './actions.tsx'
import { Backup, Certificates, Changes, Timeline } from './facts.tsx'
import { Alert, duration, lasting, Mark, oldMs, Words } from './parts.tsx'
import { ask, useLive } from './session.ts'
import { Zones } from './zones.tsx'

export function ClusterPage({ name }: { name: string }): JSX.Element {
  const path = `/${encodeURIComponent(name)}`
  const { answer, error } = useLive<ClusterView>(path)
  const [asked, setAsked] = useState<Offer>()
  const [failure, setFailure] = useState<string>()
  if (!answer) return error ? <Alert text={error} /> : <p class="quiet">Looking…</p>

  const { content: status, nowMs, isReadOnly } = answer
  const { job } = status
  const send = (method: string, body?: unknown): void =>
    void ask(`${path}/job`, method, body).then(
      () => setFailure(undefined),
      ({ message }: Error) => setFailure(message),
    )
  const start = ({ action }: Offer): void => {
    send('POST', action)
    scrollTo({ top: 0 })
  }
  const choose: Choose = (offer) => (offer.warning ? setAsked(offer) : start(offer))
  const busy = job?.state === 'running' ? 'another action is running' : undefined
  const offers = isReadOnly
    ? []
    : status.offers.map((offer) => ({ ...offer, refusal: busy ?? offer.refusal }))
  const ofKind = (kind: string): Offer[] => offers.filter(({ action }) => action.kind === kind)

  return (
    <>
      {[error, failure, ...status.troubles].map((text) => text && <Alert key={text} text={text} />)}
      <Margin status={status} nowMs={nowMs} isStale={error !== undefined} />
      {job && <JobPanel job={job} nowMs={nowMs} dismiss={() => send('DELETE')} />}
      <Zones zones={status.zones} machines={status.machines} offers={offers} choose={choose} />
      <div class="facts">
        <Backup status={status} nowMs={nowMs} offer={ofKind('back-up')[0]} choose={choose} />
        <Certificates status={status} nowMs={nowMs} />
        <Changes status={status} nowMs={nowMs} />
        <Drills offers={ofKind('drill')} choose={choose} />
      </div>
      <Timeline entries={status.timeline} nowMs={nowMs} />
      {asked && (
        <Question
          offer={asked}
          answer={(isYes) => {
            setAsked(undefined)
            if (isYes) start(asked)
          }}
        />
      )}
    </>
  )
}

const history = { cells: 100, cellMs: 3_000 }
const worstFirst = ['critical', 'warning', 'unknown', 'good'] as const

function Margin({
  status,
  nowMs,
  isStale,
}: {
  status: ClusterView
  nowMs: number
  isStale: boolean
}): JSX.Element {
  const { headline, levels, seenMs = nowMs, masters, workers, cloud } = status
  const isOld = nowMs - seenMs > oldMs
  const level = isStale || isOld ? 'unknown' : headline.level
  const cells = Array.from({ length: history.cells }, (_, index) => {
    const fromMs = (Math.floor(nowMs / history.cellMs) - history.cells + 1 + index) * history.cellMs
    const inCell = levels.filter(
      ({ atMs }, at) => atMs < fromMs + history.cellMs && (levels[at + 1]?.atMs ?? nowMs) >= fromMs,
    )
    return worstFirst.find((one) => inCell.some((change) => change.level === one))
  })
  return (
    <section class={`card margin ${level}`}>
      <h1>
        <Mark level={level} />
        <span>
          <span aria-live="polite">{isStale || isOld ? `Last seen: ${headline.text}` : headline.text}</span>
          {lasting(headline, nowMs)}
        </span>
      </h1>
      {headline.detail && (
        <p>
          <Words text={headline.detail} />
        </p>
      )}
      <div class="strip" aria-hidden="true">
        {cells.map((cell, index) => (
          <i key={index} class={cell} />
        ))}
      </div>
      <p class="row quiet">
        <span>
          {cloud} · {masters.running} of {masters.wanted} masters and {workers.running} of {workers.wanted}{' '}
          workers run
          {isOld && ` · observed ${duration(nowMs - seenMs)} ago`}
        </span>
        <span>last 5 minutes</span>
      </p>
    </section>
  )
}
