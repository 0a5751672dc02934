import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { kubernetes } from '../../../src/base/constants.ts'
import { holdfast, type Ran } from './holdfast.ts'
import type { HostState } from './host-state.ts'
import { lastWords } from './last-words.ts'
import { moveIn, stillLivedIn } from './lived-in.ts'
import type { Stored } from './lived-in-application.ts'
import { clusterName, stateFile } from './place.ts'

/** What one file of tests leaves for the next. */
export interface State {
  /** The host before anything was made. */
  before: HostState
  /** The first `up`. */
  up?: Ran
  /** What the application stored before the first fault. */
  stored?: Stored
}

export const readState = (): State => JSON.parse(readFileSync(stateFile, 'utf8')) as State

export const writeState = (state: State): void => writeFileSync(stateFile, JSON.stringify(state))

export const upWords = [
  'up',
  clusterName,
  '--masters',
  '3',
  '--workers',
  '1',
  '--zones',
  'a,b,c',
  '--wait',
  '5m',
]

/** `npm test` creates the shared cluster with it, and upgrades it. */
export const [formerVersion] = kubernetes.supportedVersions

let isUsedByThisFile = false

/**
 * The cluster that all files share, with what users put into theirs. The first file that needs it creates it, so each
 * file can also run alone. Later files wait until it is healthy.
 * @param version of Kubernetes, if this call creates the cluster
 */
export async function sharedCluster(version: string = kubernetes.defaultVersion): Promise<State> {
  if (!existsSync(stateFile)) throw new Error('the global setup did not run')
  const state = readState()
  if (!state.up) {
    const up = await holdfast([...upWords, '--kubernetes-version', version], 600_000)
    writeState({ ...state, up })
    if (up.code !== 0) throw new Error(`up ended with ${up.code ?? 'a signal'}:\n${up.err}${up.out}`)
  } else await mustBeWell()
  if (!state.stored) writeState({ ...readState(), stored: await moveIn() })
  isUsedByThisFile = true
  return readState()
}

/** Does nothing if this file did not use the shared cluster, or has deleted it. */
export async function sharedClusterIsStillLivedIn(): Promise<void> {
  const stored = isUsedByThisFile && readState().stored
  if (stored) await stillLivedIn(stored)
}

/** All of Holdfast's quick checks pass, now or soon. */
export async function mustBeWell(cluster = clusterName, wait = '3m'): Promise<void> {
  const ran = await holdfast(['validate', 'cluster', cluster, '--quick', '--wait', wait])
  if (ran.code === 0) return
  const others = cluster === clusterName ? '' : await lastWords(cluster)
  throw new Error(`${cluster} does not work (${ran.code}):\n${ran.out}${ran.err}${others}`)
}
