import { textAt, type Xml } from '../../base/aws/xml.ts'
import { type AwsApi, filters, tagsOf } from './api.ts'
import { isOwnedBy, tags } from './tags.ts'

export interface Bastion {
  id: string
  publicAddress: string
}

/** The bastion of an instance's cluster. If there are two, the newer one replaces one whose zone has failed. */
export async function bastionFor(api: AwsApi, instance: Xml): Promise<Bastion | undefined> {
  const { [tags.cluster]: cluster = '', [tags.uuid]: uuid } = tagsOf(instance)
  const wanted = filters({ 'tag:Name': `bastion.${cluster}`, 'instance-state-name': 'running' })
  const all = await api.all('ec2', 'DescribeInstances', 'reservationSet/item/instancesSet/item', wanted)
  const [newest] = all
    // An instance group may be called bastion, too.
    .filter((one) => isOwnedBy({ cluster, uuid }, tagsOf(one)) && tagsOf(one)[tags.role] === undefined)
    .filter((one) => textAt(one, 'ipAddress') !== '')
    .toSorted((a, b) => textAt(b, 'launchTime').localeCompare(textAt(a, 'launchTime')))
  return newest && { id: textAt(newest, 'instanceId'), publicAddress: textAt(newest, 'ipAddress') }
}
