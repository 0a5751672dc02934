import type { JSX } from 'preact'
import type { Summary } from '../../status/status.ts'
import { Alert, lasting, Mark, oldMs, Words } from './parts.tsx'
import { linkTo, useLive } from './session.ts'

export function Overview(): JSX.Element {
  const { answer, error } = useLive<Summary[]>('')
  return (
    <>
      {error && <Alert text={error} />}
      <h1>Clusters</h1>
      {answer?.content.length === 0 && (
        <p>
          <Words text="There is no cluster yet. Create one with `holdfast up`." />
        </p>
      )}
      <div class="facts">
        {answer?.content.map(
          ({ name, headline, cloud, kubernetesVersion, masters, workers, seenMs = answer.nowMs }) => {
            const isOld = error !== undefined || answer.nowMs - seenMs > oldMs
            const level = isOld ? 'unknown' : headline.level
            return (
              <a key={name} class={`card summary ${level}`} href={linkTo(name)}>
                <h2>{name}</h2>
                <p class="figure">
                  <Mark level={level} /> {isOld && 'Last seen: '}
                  {headline.text}
                  {lasting(headline, answer.nowMs)}
                </p>
                <p class="quiet">
                  {cloud
                    ? `${cloud} · Kubernetes ${kubernetesVersion} · ${masters.running} of ${masters.wanted} masters · ${workers.running} of ${workers.wanted} workers`
                    : headline.detail}
                </p>
              </a>
            )
          },
        )}
      </div>
    </>
  )
}
