import { elementsAt, textAt, type Xml } from '../../base/aws/xml.ts'
import { type AwsApi, tagsOf } from './api.ts'
import { isOwnedBy, type Owner, tags } from './tags.ts'

/** The cluster's auto scaling groups, including the bastion's. */
export async function scalingGroups(api: AwsApi, owner: Owner): Promise<Xml[]> {
  const all = await api.all('autoscaling', 'DescribeAutoScalingGroups', 'AutoScalingGroups/member', {
    'Filters.member.1.Name': `tag:${tags.cluster}`,
    'Filters.member.1.Values.member.1': owner.cluster,
  })
  return all.filter((group) => isOwnedBy(owner, tagsOf(group)))
}

/** What a group's next machine starts from. A group of mixed instances names it elsewhere. */
export function launchTemplateOf(group: Xml): { id: string; version: string } {
  const [template = group] = [
    ...elementsAt(group, 'MixedInstancesPolicy/LaunchTemplate/LaunchTemplateSpecification'),
    ...elementsAt(group, 'LaunchTemplate'),
  ]
  return { id: textAt(template, 'LaunchTemplateId'), version: textAt(template, 'Version') }
}
