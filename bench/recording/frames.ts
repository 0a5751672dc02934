import type { Line } from '../../src/cli/live/lines.ts'
import type { Recording } from './recording.ts'
import { terminalScreen } from './terminal-screen.ts'

/** One image of the terminal and the time at which it appears, in seconds of playback. */
export interface Frame {
  at: number
  lines: Line[]
}

export interface Frames {
  frames: Frame[]
  seconds: number
  /** Playback speed. Pauses are shortened in addition. */
  speed: number
}

export interface FrameLimits {
  maxFrames: number
  maxSeconds: number
  /** Limit for pauses in which nothing changes. */
  maxPauseSeconds: number
  /** How long the last frame is shown. */
  holdSeconds: number
}

/** Selects frames of a recording, few enough for a small file and a short animation. */
export function framesOf(recording: Recording, limits: FrameLimits): Frames {
  const all = withShortPauses(everyPicture(recording), limits.maxPauseSeconds)
  const lasted = all.at(-1)?.at ?? 0
  const speed = Math.max(1, lasted / limits.maxSeconds)
  const played = all.map((frame) => ({ ...frame, at: frame.at / speed }))
  const frames = thin(played, limits.maxFrames)
  return { frames, seconds: (frames.at(-1)?.at ?? 0) + limits.holdSeconds, speed }
}

function everyPicture(recording: Recording): Frame[] {
  const screen = terminalScreen(recording.width, recording.height)
  const frames: Frame[] = []
  let shown = ''
  for (const [at, data] of recording.events) {
    screen.write(data)
    const lines = screen.lines()
    const key = JSON.stringify(lines)
    if (key === shown) continue
    shown = key
    frames.push({ at, lines })
  }
  return frames
}

function withShortPauses(frames: readonly Frame[], maxPauseSeconds: number): Frame[] {
  let previous = frames[0]?.at ?? 0
  let at = 0
  return frames.map((frame) => {
    at += Math.min(frame.at - previous, maxPauseSeconds)
    previous = frame.at
    return { ...frame, at }
  })
}

/** Keeps the first frame, the last frame, and the last one in each of a number of equal time slices. */
function thin(frames: readonly Frame[], maxFrames: number): Frame[] {
  const last = frames.at(-1)
  if (!last || frames.length <= maxFrames) return [...frames]
  const slice = last.at / (maxFrames - 1)
  const kept = new Map<number, Frame>()
  for (const frame of frames) kept.set(Math.floor(frame.at / slice), frame)
  kept.delete(Math.floor(last.at / slice))
  return [...kept.values(), last].slice(-maxFrames)
}
