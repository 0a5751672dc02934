import { elementsAt, textAt } from '../../base/aws/xml.ts'
import type { AwsApi } from './api.ts'

export interface StackEvent {
  resource: string
  type: string
  status: string
  reason: string
}

/** A rollback adds two events for each resource, and a stack has at most 500 resources. */
const mostEvents = 3_000

/** The events of the stack's last operation, newest first, but not many more than `most`. */
export async function eventsOf(api: AwsApi, name: string, most: number = mostEvents): Promise<StackEvent[]> {
  const events: StackEvent[] = []
  let NextToken = ''
  do {
    const page = await api.call('cloudformation', 'DescribeStackEvents', {
      StackName: name,
      ...(NextToken ? { NextToken } : {}),
    })
    for (const event of elementsAt(page, 'StackEvents/member')) {
      const reason = textAt(event, 'ResourceStatusReason')
      if (reason === 'User Initiated') return events
      const [resource, type] = [textAt(event, 'LogicalResourceId'), textAt(event, 'ResourceType')]
      events.push({ resource, type, status: textAt(event, 'ResourceStatus'), reason })
    }
    NextToken = textAt(page, 'NextToken')
  } while (NextToken && events.length < most)
  return events
}

/** What failed first is the cause; the rest was cancelled because of it. Some causes belong to no resource. */
export async function firstFailure(api: AwsApi, name: string): Promise<string> {
  const events = await eventsOf(api, name).catch(() => [])
  const failed =
    events.findLast(({ status, reason }) => status.endsWith('_FAILED') && !/cancelled/i.test(reason)) ??
    events.findLast(({ status, reason }) => status.endsWith('ROLLBACK_IN_PROGRESS') && reason !== '')
  return failed ? `${failed.resource}: ${failed.reason}` : 'see its events in the AWS console'
}
