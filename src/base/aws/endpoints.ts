export type Partition = 'aws' | 'aws-cn' | 'aws-us-gov'

export const partitionOf = (region: string): Partition =>
  region.startsWith('cn-') ? 'aws-cn' : region.startsWith('us-gov-') ? 'aws-us-gov' : 'aws'

type Place = readonly [host: string, region: string]

/** Services that have one endpoint in each partition, and the region that requests are signed for. From botocore. */
const globalServices: Record<string, Partial<Record<Partition, Place>>> = {
  iam: {
    aws: ['iam.amazonaws.com', 'us-east-1'],
    'aws-cn': ['iam.cn-north-1.amazonaws.com.cn', 'cn-north-1'],
    'aws-us-gov': ['iam.us-gov.amazonaws.com', 'us-gov-west-1'],
  },
  route53: {
    aws: ['route53.amazonaws.com', 'us-east-1'],
    'aws-cn': ['route53.amazonaws.com.cn', 'cn-northwest-1'],
    'aws-us-gov': ['route53.us-gov.amazonaws.com', 'us-gov-west-1'],
  },
  freetier: { aws: ['freetier.us-east-1.api.aws', 'us-east-1'] },
}

export function awsEndpoint(service: string, region: string): string {
  const partition = partitionOf(region)
  const regional = `${service}.${region}.amazonaws.com${partition === 'aws-cn' ? '.cn' : ''}`
  return `https://${globalServices[service]?.[partition]?.[0] ?? regional}`
}

export const signingRegion = (service: string, region: string): string =>
  globalServices[service]?.[partitionOf(region)]?.[1] ?? region
