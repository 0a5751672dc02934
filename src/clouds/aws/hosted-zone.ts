import { elementsAt, textAt, type Xml } from '../../base/aws/xml.ts'
import { apiRecord } from '../../spec/aws.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import type { AwsApi } from './api.ts'
import { ownNetwork } from './observe.ts'
import { ownerOf } from './spec/tags.ts'

export interface HostedZone {
  id: string
  isPrivate: boolean
}

/** The zones with this name. A public and a private one may share it. */
export async function hostedZones(api: AwsApi, name: string | undefined): Promise<HostedZone[]> {
  const found: Xml[] = []
  let marker = ''
  do {
    const page = await api.rest('route53', 'ListHostedZones', 'hostedzone', marker ? { marker } : {})
    found.push(...elementsAt(page, 'HostedZones/HostedZone'))
    marker = textAt(page, 'NextMarker')
  } while (marker)
  return found
    .filter((zone) => textAt(zone, 'Name') === `${name}.`)
    .map((zone) => ({
      id: textAt(zone, 'Id').replace('/hostedzone/', ''),
      isPrivate: textAt(zone, 'Config/PrivateZone') === 'true',
    }))
}

/** The VPCs in which a private zone resolves. */
export async function networksOf(api: AwsApi, { id }: HostedZone): Promise<string[]> {
  const zone = await api.rest('route53', 'GetHostedZone', `hostedzone/${id}`, {})
  return elementsAt(zone, 'VPCs/VPC').map((one) => textAt(one, 'VPCId'))
}

/** Associates a private zone with the cluster's own VPC. CloudFormation has no resource for that. */
export async function associateZone(
  api: AwsApi,
  cluster: ClusterSpec,
  zone: HostedZone | undefined,
): Promise<void> {
  const vpc = zone?.isPrivate && (await ownVpc(api, cluster))
  if (!zone || !vpc || (await networksOf(api, zone)).includes(vpc)) return
  await api.rest(
    'route53',
    'AssociateVPCWithHostedZone',
    `hostedzone/${zone.id}/associatevpc`,
    vpcXml(api, vpc),
  )
}

/** Otherwise the zone would stay associated with the deleted VPC. Route 53 refuses to remove a zone's last VPC. */
export async function disassociateZones(api: AwsApi, cluster: ClusterSpec): Promise<void> {
  const vpc = apiRecord(cluster) && (await ownVpc(api, cluster))
  if (!vpc) return
  for (const zone of await hostedZones(api, cluster.spec.dnsZone)) {
    const networks = zone.isPrivate ? await networksOf(api, zone) : []
    if (networks.length > 1 && networks.includes(vpc))
      await api.rest(
        'route53',
        'DisassociateVPCFromHostedZone',
        `hostedzone/${zone.id}/disassociatevpc`,
        vpcXml(api, vpc),
      )
  }
}

const ownVpc = (api: AwsApi, cluster: ClusterSpec): Promise<string | undefined> =>
  ownNetwork(api, ownerOf(cluster)).then((vpc) => vpc && textAt(vpc, 'vpcId'))

const vpcXml = ({ region }: AwsApi, vpc: string): string =>
  `<VPC><VPCRegion>${region}</VPCRegion><VPCId>${vpc}</VPCId></VPC>`
