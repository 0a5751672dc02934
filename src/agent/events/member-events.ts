import type { MemberStep } from '../../core/quorum/member.ts'
import type { EtcdName } from '../../spec/types.ts'
import { type Reason, recordEvent } from './record.ts'

/** The other steps only keep records, or wait. */
const told: Partial<Record<MemberStep['do'], [Reason, string]>> = {
  found: ['EtcdMemberStarted', 'started the member'],
  start: ['EtcdMemberStarted', 'started the member'],
  restart: ['EtcdMemberRestarted', 'restarted the member'],
  'set-aside': ['EtcdDataSetAside', "set the member's data aside"],
  'mark-lost': ['EtcdDataLost', "gave up the member's data"],
  'remove-members': ['EtcdMemberRemoved', 'removed members'],
  'add-learner': ['EtcdLearnerAdded', 'joined as a learner'],
  promote: ['EtcdLearnerPromoted', 'became a voter'],
  refuse: ['EtcdNeedsOperator', 'refused the volume'],
  stop: ['EtcdNeedsOperator', 'cannot continue'],
}

/** Call it after the step was carried out. */
export function recordMemberStep(etcd: EtcdName, step: MemberStep): void {
  const [reason, done] = told[step.do] ?? []
  const which = step.do === 'remove-members' ? ` ${step.ids.join(', ')}` : ''
  if (reason) recordEvent(reason, `etcd ${etcd}: ${done}${which} (${step.reason})`)
}
