import { elementsAt, textAt } from '../../../base/aws/xml.ts'
import { blocker, type Problem, warning } from '../../../base/errors.ts'
import { apiRecord } from '../../../spec/aws.ts'
import type { ClusterSpec } from '../../../spec/types.ts'
import type { AwsApi } from '../api.ts'
import { balancersOf } from '../balancers.ts'
import { type HostedZone, hostedZones, networksOf } from '../hosted-zone.ts'
import { ownerOf, tags } from '../spec/tags.ts'

const path = 'cluster.spec.dnsZone'
const withoutRecord = 'set cluster.spec.aws.dns to none'

/** Finds the zone of the cluster's record, and refuses a name that is taken. A CDK app deploys its own record. */
export async function lookUpZone(
  api: AwsApi,
  cluster: ClusterSpec,
): Promise<{ zone?: HostedZone; problems: Problem[] }> {
  const { dnsZone, aws: { dns, stack, vpc } = {} } = cluster.spec
  const record = apiRecord(cluster)
  if (record === undefined || stack) return { problems: [] }
  const named = await hostedZones(api, dnsZone)
  const kind = dns ?? (named.length > 0 && named.every(({ isPrivate }) => isPrivate) ? 'private' : 'public')
  const [zone, second] = named.filter(({ isPrivate }) => isPrivate === (kind === 'private'))
  if (!zone) {
    const remedy =
      named.length > 0
        ? 'A zone of the other type exists: change --dns or cluster.spec.aws.dns.'
        : `Create it, or ${withoutRecord}.`
    return { problems: [blocker(path, `Route 53 has no ${kind} zone ${dnsZone}`, remedy)] }
  }
  if (second) {
    const remedy = `Delete the unused ones, or ${withoutRecord} and create the record yourself.`
    return { problems: [blocker(path, `Route 53 has several ${kind} zones named ${dnsZone}`, remedy)] }
  }
  const problems = await takenProblems(api, cluster, zone.id, record)
  if (vpc && zone.isPrivate && !(await networksOf(api, zone)).includes(vpc)) {
    const remedy = `Run \`aws route53 associate-vpc-with-hosted-zone --hosted-zone-id ${zone.id} --vpc VPCRegion=${api.region},VPCId=${vpc}\`.`
    problems.push(warning(path, `${record} will not resolve in ${vpc}`, remedy))
  }
  return { zone, problems }
}

/** A kops cluster with the same name has the same record. */
async function takenProblems(
  api: AwsApi,
  cluster: ClusterSpec,
  zone: string,
  name: string,
): Promise<Problem[]> {
  const page = await api.rest('route53', 'ListResourceRecordSets', `hostedzone/${zone}/rrset`, {
    name,
    maxitems: '1',
  })
  const record = elementsAt(page, 'ResourceRecordSets/ResourceRecordSet').find(
    (one) => textAt(one, 'Name') === `${name}.`,
  )
  if (!record) return []
  const target =
    textAt(record, 'ResourceRecords/ResourceRecord/Value') || textAt(record, 'AliasTarget/DNSName')
  const own = (await balancersOf(api, ownerOf(cluster))).filter(
    (one) => one.tags[tags.endpoint] !== undefined,
  )
  if (own.some(({ address }) => address === target.toLowerCase().replace(/\.$/, ''))) return []
  const remedy = `Set cluster.spec.api.dnsName to another name, or ${withoutRecord}.`
  return [blocker(path, `${name} already exists and points to ${target}`, remedy)]
}
