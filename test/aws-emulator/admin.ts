import type { AwsClient } from '../../src/base/aws/client.ts'
import { formEncode } from '../../src/base/aws/sign.ts'
import { parseXml, type Xml } from '../../src/base/aws/xml.ts'

const versions = {
  ec2: '2016-11-15',
  autoscaling: '2011-01-01',
  elasticloadbalancing: '2015-12-01',
  cloudformation: '2010-05-15',
  iam: '2010-05-08',
}

/** A test's own call in AWS's query protocol. @throws Error if AWS refuses it. */
export type AdminCall = (
  service: keyof typeof versions,
  action: string,
  parameters?: Record<string, string>,
) => Promise<Xml>

export const adminCall =
  (client: AwsClient): AdminCall =>
  async (service, action, parameters = {}) => {
    const body = formEncode({ Action: action, Version: versions[service], ...parameters })
    const headers = { 'content-type': 'application/x-www-form-urlencoded' }
    const { status, text } = await client({ service, method: 'POST', path: '/', headers, body })
    if (status !== 200) throw new Error(`${action}: ${status} ${text.slice(0, 500)}`)
    return parseXml(text).children.at(-1) as Xml
  }

/** @param prefix `Tags.member`, or `TagSpecification.1.Tag` */
export const tagParameters = (prefix: string, tags: Record<string, string>): Record<string, string> =>
  Object.fromEntries(
    Object.entries(tags).flatMap(([key, value], index) => [
      [`${prefix}.${index + 1}.Key`, key],
      [`${prefix}.${index + 1}.Value`, value],
    ]),
  )

/** For a new resource of EC2. */
export const taggedAs = (type: string, tags: Record<string, string>): Record<string, string> => ({
  'TagSpecification.1.ResourceType': type,
  ...tagParameters('TagSpecification.1.Tag', tags),
})
