import { partitionOf } from '../../../base/aws/endpoints.ts'
import { textAt } from '../../../base/aws/xml.ts'
import { blocker, messageOf, type Problem, warning } from '../../../base/errors.ts'
import { isObject } from '../../../base/shape.ts'
import { andList } from '../../../spec/nearest.ts'
import type { Declaration } from '../../../spec/types.ts'
import { type AwsApi, AwsRefusedError, describeInstances, filters, tagsOf } from '../api.ts'
import { isOwnedBy, type Owner, ownerOf, tags } from '../spec/tags.ts'
import { type Demand, declaredMachines, type Machines, quotaDemands } from './quotas.ts'

interface TypeFacts {
  vcpus: number
  isFree: boolean
}

/**
 * Checks the account's quotas and settings. These checks only predict a failure, so a request that AWS refuses results
 * in a warning, not a blocker.
 * @param newAddresses how many Elastic IP addresses the next deployment allocates
 */
export async function accountProblems(
  api: AwsApi,
  declaration: Declaration,
  newAddresses: number,
): Promise<Problem[]> {
  const found = await Promise.all([
    machineProblems(api, declaration),
    addressProblems(api, newAddresses).catch(unchecked('the Elastic IP address quota')),
    diskKeyProblems(api, ownerOf(declaration.cluster)).catch(unchecked('the default EBS key')),
  ])
  return found.flat()
}

/** What would prevent the missing machines from starting. */
export async function machineProblems(api: AwsApi, declaration: Declaration): Promise<Problem[]> {
  const declared = declaredMachines(declaration)
  const [types, running] = await Promise.all([
    describeTypes(api, declared),
    runningMachines(api, declaration),
  ])
  const sized = declared.map((machines) => ({
    ...machines,
    vcpus: machines.count * (types.get(machines.type)?.vcpus ?? 0),
  }))
  const demands = quotaDemands(sized, running.own, running.all)
  if (demands.length === 0) return []
  const found = await Promise.all([
    planProblems(api, types).catch(unchecked('your account plan')),
    ...demands.map((demand) => quotaProblems(api, demand).catch(unchecked(`the quota for ${demand.title}`))),
  ])
  return found.flat()
}

const unchecked =
  (what: string) =>
  (error: unknown): Problem[] => {
    // Accounts from before 2025 have no plan.
    if (error instanceof AwsRefusedError && /NotFound|NoSuchResource/.test(error.reason)) return []
    return [warning('account', `${what} was not checked: ${messageOf(error)}`)]
  }

async function describeTypes(api: AwsApi, declared: readonly Machines[]): Promise<Map<string, TypeFacts>> {
  const wanted = filters({ 'instance-type': [...new Set(declared.map(({ type }) => type))] })
  const all = await api.all('ec2', 'DescribeInstanceTypes', 'instanceTypeSet/item', wanted)
  return new Map(
    all.map((one) => [
      textAt(one, 'instanceType'),
      {
        vcpus: Number(textAt(one, 'vCpuInfo/defaultVCpus')),
        isFree: textAt(one, 'freeTierEligible') === 'true',
      },
    ]),
  )
}

/** Everything in the region counts against a quota. */
async function runningMachines(api: AwsApi, { cluster }: Declaration) {
  const wanted = filters({ 'instance-state-name': ['pending', 'running'] })
  const found = await describeInstances(api, wanted)
  const all = found.map((one) => ({
    type: textAt(one, 'instanceType'),
    isSpot: textAt(one, 'instanceLifecycle') === 'spot',
    count: 1,
    vcpus: Number(textAt(one, 'cpuOptions/coreCount')) * Number(textAt(one, 'cpuOptions/threadsPerCore')),
    group: isOwnedBy(ownerOf(cluster), tagsOf(one)) ? (tagsOf(one)[tags.group] ?? '') : undefined,
  }))
  return { all, own: all.flatMap(({ group }) => group ?? []) }
}

async function quotaOf(api: AwsApi, QuotaCode: string): Promise<number> {
  const { Quota } = await api.json('servicequotas', 'GetServiceQuota', { ServiceCode: 'ec2', QuotaCode })
  return isObject(Quota) ? Number(Quota.Value) : Number.NaN
}

const quotaIncreaseRemedy = ({ region }: AwsApi, code: string, value: number): string =>
  `Request an increase with \`aws service-quotas request-service-quota-increase --region ${region} --service-code ec2 --quota-code ${code} --desired-value ${value}\``

async function quotaProblems(api: AwsApi, { code, title, used, more }: Demand): Promise<Problem[]> {
  const limit = await quotaOf(api, code)
  if (!(used + more > limit)) return []
  const message = `your account is limited to ${limit} vCPUs for ${title} in ${api.region}; it uses ${used}, and the cluster needs ${more} more`
  // Suggest headroom, because a rolling update starts a worker before it terminates one.
  return [
    blocker(
      'groups',
      message,
      `${quotaIncreaseRemedy(api, code, used + 2 * more)}, or use fewer or smaller machines.`,
    ),
  ]
}

/** The default is five per region. */
const addressQuota = 'L-0263D0A3'

async function addressProblems(api: AwsApi, more: number): Promise<Problem[]> {
  if (more === 0) return []
  const [limit, all] = await Promise.all([
    quotaOf(api, addressQuota),
    api.all('ec2', 'DescribeAddresses', 'addressesSet/item'),
  ])
  // Service-managed and BYOIP addresses do not count against the quota.
  const used = all.filter(
    (one) => textAt(one, 'serviceManaged') === '' && !textAt(one, 'publicIpv4Pool').startsWith('ipv4pool-'),
  ).length
  if (!(used + more > limit)) return []
  const message = `your account is limited to ${limit} Elastic IP addresses in ${api.region}; it has ${used}, and NAT gateways need ${more} more`
  const shared = more > 1 ? ', or set natPerZone to false for one gateway' : ''
  return [
    blocker(
      'cluster.spec.aws.natPerZone',
      message,
      `${quotaIncreaseRemedy(api, addressQuota, used + more)}${shared}.`,
    ),
  ]
}

/** @throws AwsRefusedError, also if the account is too old to have a plan. */
export const isOnFreePlan = async (api: AwsApi): Promise<boolean> =>
  partitionOf(api.region) === 'aws' &&
  (await api.json('freetier', 'GetAccountPlanState', {})).accountPlanType === 'FREE'

async function planProblems(api: AwsApi, types: ReadonlyMap<string, TypeFacts>): Promise<Problem[]> {
  const costly = [...types].filter(([, { isFree }]) => !isFree).map(([type]) => type)
  if (costly.length === 0 || !(await isOnFreePlan(api))) return []
  const remedy =
    'Upgrade it with `aws freetier upgrade-account-plan --account-plan-type PAID`, or use a type that `aws ec2 describe-instance-types --filters Name=free-tier-eligible,Values=true` lists.'
  return [
    blocker('groups', `your account is on the Free plan, which does not allow ${andList(costly)}`, remedy),
  ]
}

const awsManagedKey = 'alias/aws/ebs'

/**
 * Every volume is encrypted with the account's default EBS key. Anyone in the account may use the AWS managed key, but
 * a customer managed key is limited to the principals in its policy.
 * @see https://docs.aws.amazon.com/autoscaling/ec2/userguide/key-policy-requirements-EBS-encryption.html
 */
async function diskKeyProblems(api: AwsApi, owner: Owner): Promise<Problem[]> {
  const KeyId = textAt(await api.call('ec2', 'GetEbsDefaultKmsKeyId'), 'kmsKeyId')
  if (KeyId.endsWith(awsManagedKey)) return []
  // The key policy may exclude the operator, who needs no access to the key.
  const { KeyMetadata } = await api.json('kms', 'DescribeKey', { KeyId }).catch(() => ({ KeyMetadata: {} }))
  const { Arn = KeyId, KeyManager, KeyState = 'Enabled' } = isObject(KeyMetadata) ? KeyMetadata : {}
  if (KeyState !== 'Enabled') {
    const message = `volumes cannot be created, because your default EBS key, ${Arn}, is in state ${KeyState}`
    const remedy = `Enable it, or revert to the AWS managed key with \`aws ec2 reset-ebs-default-kms-key-id --region ${api.region}\`.`
    return [blocker('account', message, remedy)]
  }
  if (KeyManager === 'AWS' || (await keysOfVolumes(api, owner)).includes(String(Arn))) return []
  return [
    warning(
      'account',
      `machines start only if AWSServiceRoleForAutoScaling and the masters' roles may use your default EBS key, ${Arn}`,
      'See "Customer managed KMS keys" in docs/reference/aws.md.',
    ),
  ]
}

/** An attached etcd volume shows that a master has started and was able to use the key. */
async function keysOfVolumes(api: AwsApi, owner: Owner): Promise<string[]> {
  const wanted = filters({ [`tag:${tags.cluster}`]: owner.cluster, 'tag-key': tags.etcd, status: 'in-use' })
  const all = await api.all('ec2', 'DescribeVolumes', 'volumeSet/item', wanted)
  return all.filter((one) => isOwnedBy(owner, tagsOf(one))).map((one) => textAt(one, 'kmsKeyId'))
}
