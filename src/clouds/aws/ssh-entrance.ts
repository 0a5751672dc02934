import { textAt } from '../../base/aws/xml.ts'
import { type AwsApi, filters } from './api.ts'

/** An EC2 Instance Connect Endpoint, which leads to the SSH port of every machine in its network. */
export interface SshEntrance {
  id: string
  /** Its name in DNS. */
  name: string
}

const usable = ['create-complete', 'update-in-progress', 'update-failed', 'update-complete']

/** The VPC's endpoint. AWS allows only one per VPC. */
export async function sshEntrance(api: AwsApi, vpc: string): Promise<SshEntrance | undefined> {
  const wanted = filters({ 'vpc-id': vpc, state: usable })
  const path = 'instanceConnectEndpointSet/item'
  const [found] = await api.all('ec2', 'DescribeInstanceConnectEndpoints', path, wanted)
  return found && { id: textAt(found, 'instanceConnectEndpointId'), name: textAt(found, 'dnsName') }
}
