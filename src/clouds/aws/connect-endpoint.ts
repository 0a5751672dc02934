import { textAt, type Xml } from '../../base/aws/xml.ts'
import { type AwsApi, describeInstances, filters, tagsOf } from './api.ts'
import { isOwnedBy, tags } from './spec/tags.ts'

/** An EC2 Instance Connect Endpoint, which tunnels to the SSH port of any machine in its VPC. */
export interface ConnectEndpoint {
  id: string
  /** Its DNS name. */
  name: string
}

const usable = ['create-complete', 'update-in-progress', 'update-failed', 'update-complete']

/** The VPC's endpoint. AWS allows only one per VPC. */
export async function findConnectEndpoint(api: AwsApi, vpc: string): Promise<ConnectEndpoint | undefined> {
  const wanted = filters({ 'vpc-id': vpc, state: usable })
  const path = 'instanceConnectEndpointSet/item'
  const [found] = await api.all('ec2', 'DescribeInstanceConnectEndpoints', path, wanted)
  return found && { id: textAt(found, 'instanceConnectEndpointId'), name: textAt(found, 'dnsName') }
}

interface Bastion {
  id: string
  publicAddress: string
}

/** The bastion of an instance's cluster. If there are two, the newer one replaces one whose zone has failed. */
export async function bastionFor(api: AwsApi, instance: Xml): Promise<Bastion | undefined> {
  const { [tags.cluster]: cluster = '', [tags.uuid]: uuid } = tagsOf(instance)
  const wanted = filters({ 'tag:Name': `bastion.${cluster}`, 'instance-state-name': 'running' })
  const all = await describeInstances(api, wanted)
  const [newest] = all
    // An instance group may be called bastion, too.
    .filter((one) => isOwnedBy({ cluster, uuid }, tagsOf(one)) && tagsOf(one)[tags.role] === undefined)
    .filter((one) => textAt(one, 'ipAddress') !== '')
    .toSorted((a, b) => textAt(b, 'launchTime').localeCompare(textAt(a, 'launchTime')))
  return newest && { id: textAt(newest, 'instanceId'), publicAddress: textAt(newest, 'ipAddress') }
}
