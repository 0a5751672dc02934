import { elementsAt, textAt, type Xml } from '../../base/aws/xml.ts'
import { retry } from '../../base/until.ts'
import { type AwsApi, AwsRefusedError, filters, tagsOf } from './api.ts'
import { targetGroupsOfServices } from './balancers.ts'
import { ownNetwork } from './observe.ts'
import { isOutage } from './outage.ts'
import { isCreatedByKubernetes, kubernetesClusterTag, type Owner } from './spec/tags.ts'
import type { Leftovers } from './steps.ts'

/** A deleted load balancer keeps its network interfaces, and so its security group, for some minutes. */
const deleteTimeoutMs = 5 * 60_000
const pauseMs = 5_000
const inUse = ['DependencyViolation', 'VolumeInUse', 'ResourceInUse']

export async function leftoversOfServices(api: AwsApi, owner: Owner): Promise<Leftovers> {
  const ownVpc = await ownNetwork(api, owner).then((vpc) => vpc && textAt(vpc, 'vpcId'))
  const tagged = await groupsWith(api, { 'tag-key': kubernetesClusterTag(owner) })
  return {
    targetGroups: await targetGroupsOfServices(api, owner, ownVpc),
    securityGroups: tagged
      .filter((one) => isCreatedByKubernetes(owner, tagsOf(one), textAt(one, 'vpcId') === ownVpc))
      .map((one) => textAt(one, 'groupId')),
  }
}

/** Also deletes the rules that reference the security groups. */
export async function deleteLeftovers(
  api: AwsApi,
  { targetGroups, securityGroups }: Leftovers,
): Promise<void> {
  for (const TargetGroupArn of targetGroups)
    await untilFree(() => api.call('elasticloadbalancing', 'DeleteTargetGroup', { TargetGroupArn }))
  for (const id of securityGroups) {
    for (const other of await groupsWith(api, { 'ip-permission.group-id': id })) {
      for (const rule of elementsAt(other, 'ipPermissions/item'))
        await untilFree(() => revoke(api, textAt(other, 'groupId'), rule, id))
    }
    await untilFree(() => api.call('ec2', 'DeleteSecurityGroup', { GroupId: id }))
  }
}

const groupsWith = (api: AwsApi, wanted: Record<string, string>): Promise<Xml[]> =>
  api.all('ec2', 'DescribeSecurityGroups', 'securityGroupInfo/item', filters(wanted))

async function revoke(api: AwsApi, from: string, rule: Xml, named: string): Promise<void> {
  if (!elementsAt(rule, 'groups/item').some((one) => textAt(one, 'groupId') === named)) return
  const [fromPort, toPort] = [textAt(rule, 'fromPort'), textAt(rule, 'toPort')]
  await api.call('ec2', 'RevokeSecurityGroupIngress', {
    GroupId: from,
    'IpPermissions.1.IpProtocol': textAt(rule, 'ipProtocol'),
    ...(fromPort ? { 'IpPermissions.1.FromPort': fromPort, 'IpPermissions.1.ToPort': toPort } : {}),
    'IpPermissions.1.Groups.1.GroupId': named,
  })
}

/** Retries while the resource is still in use. Succeeds if it is already gone. */
export async function untilFree(remove: () => Promise<unknown>): Promise<void> {
  const reasonOf = (error: unknown): string => (error instanceof AwsRefusedError ? (error.reason ?? '') : '')
  const isFinal = (error: unknown): boolean => !inUse.includes(reasonOf(error)) && !isOutage(error)
  await retry(remove, { timeoutMs: deleteTimeoutMs, everyMs: pauseMs }, isFinal).catch((error: unknown) => {
    if (!reasonOf(error).endsWith('.NotFound')) throw error
  })
}
