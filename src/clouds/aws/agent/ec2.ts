import { type AwsClient, awsError } from '../../../aws/client.ts'
import { formEncode } from '../../../aws/sign.ts'
import { elementsAt, parseXml, textAt, type Xml } from '../../../aws/xml.ts'
import { HoldfastError } from '../../../common/errors.ts'
import type { EtcdName, Role } from '../../../spec/types.ts'
import { rawDiskLetters } from '../../../spec/validate-aws.ts'
import type { Volume } from '../../cloud.ts'
import type { LivingMachine } from '../../surroundings.ts'
import { tags } from '../tags.ts'

/** EC2 refused a request. `reason` is its own code, such as `VolumeInUse`. */
export class Ec2Error extends HoldfastError {
  readonly reason: string
  constructor(action: string, status: number, text: string) {
    const { code, message } = awsError(text)
    super('aws-refused', `AWS refused ${action}: ${code || status}${message && `: ${message}`}`, {
      remedy: 'If a permission is missing, add it to the role of the instance.',
    })
    this.reason = code
  }
}

export interface Instance {
  machine: LivingMachine
  /** EC2's own word: pending, running, shutting-down, terminated, stopping or stopped. */
  state: string
}

export interface Attachment {
  instanceId: string
  /** As it was asked for, such as `/dev/sdf`. */
  device: string
}

/** The calls to EC2 that an agent makes, and nothing more. */
export interface Ec2 {
  instances(filter: { cluster: string } | { id: string }): Promise<Instance[]>
  /** The name of the auto scaling group that an instance belongs to. */
  scalingGroup(instanceId: string): Promise<string>
  /** Only queues the reboot. If the instance does not shut down, EC2 resets it after a few minutes. */
  reboot(instanceId: string): Promise<void>
  volumes(filter: { cluster: string; seat: string } | { id: string }): Promise<Volume[]>
  attachment(volumeId: string): Promise<Attachment | undefined>
  attachVolume(volumeId: string, to: Attachment): Promise<void>
  createVolume(options: NewVolume): Promise<Volume>
}

export interface NewVolume {
  zone: string
  sizeGib: number
  tags: Record<string, string>
  /** The same token again returns the volume that was created with it. */
  token: string
}

const version = '2016-11-15'

export function ec2(client: AwsClient): Ec2 {
  async function call(action: string, parameters: Record<string, string>): Promise<Xml> {
    const { status, text } = await client({
      service: 'ec2',
      method: 'POST',
      path: '/',
      headers: { 'content-type': 'application/x-www-form-urlencoded; charset=utf-8' },
      body: formEncode({ Action: action, Version: version, ...parameters }),
    })
    if (status !== 200) throw new Ec2Error(action, status, text)
    const [answer] = parseXml(text).children.filter(({ name }) => name === `${action}Response`)
    if (!answer) throw new Ec2Error(action, status, text)
    return answer
  }

  /** Every page of a list. */
  async function all(action: string, path: string, parameters: Record<string, string>): Promise<Xml[]> {
    const found: Xml[] = []
    let token = ''
    do {
      const answer = await call(action, { ...parameters, ...(token ? { NextToken: token } : {}) })
      found.push(...elementsAt(answer, path))
      token = textAt(answer, 'nextToken')
    } while (token)
    return found
  }

  const describeVolumes = (parameters: Record<string, string>) =>
    all('DescribeVolumes', 'volumeSet/item', parameters)

  return {
    async instances(filter) {
      const parameters = 'id' in filter ? { 'InstanceId.1': filter.id } : byTags({ cluster: filter.cluster })
      const path = 'reservationSet/item/instancesSet/item'
      return (await all('DescribeInstances', path, parameters)).map(instanceOf)
    },
    async scalingGroup(instanceId) {
      const path = 'reservationSet/item/instancesSet/item/tagSet/item'
      const found = await all('DescribeInstances', path, { 'InstanceId.1': instanceId })
      const tag = found.find((one) => textAt(one, 'key') === 'aws:autoscaling:groupName')
      return tag ? textAt(tag, 'value') : ''
    },
    async reboot(instanceId) {
      await call('RebootInstances', { 'InstanceId.1': instanceId })
    },
    async volumes(filter) {
      return (await describeVolumes('id' in filter ? { 'VolumeId.1': filter.id } : byTags(filter))).map(
        volumeOf,
      )
    },
    async attachment(volumeId) {
      const [volume] = await describeVolumes({ 'VolumeId.1': volumeId })
      const [found] = volume ? elementsAt(volume, 'attachmentSet/item') : []
      return found && { instanceId: textAt(found, 'instanceId'), device: textAt(found, 'device') }
    },
    async attachVolume(volumeId, { instanceId, device }) {
      await call('AttachVolume', { VolumeId: volumeId, InstanceId: instanceId, Device: device })
    },
    async createVolume({ zone, sizeGib, tags: given, token }) {
      const answer = await call('CreateVolume', {
        AvailabilityZone: zone,
        Size: String(sizeGib),
        VolumeType: 'gp3',
        Encrypted: 'true',
        ClientToken: token,
        'TagSpecification.1.ResourceType': 'volume',
        ...Object.fromEntries(
          Object.entries(given).flatMap(([name, value], index) => [
            [`TagSpecification.1.Tag.${index + 1}.Key`, name],
            [`TagSpecification.1.Tag.${index + 1}.Value`, value],
          ]),
        ),
      })
      return volumeOf(answer)
    },
  }
}

const byTags = (wanted: Partial<Record<keyof typeof tags, string>>): Record<string, string> =>
  Object.fromEntries(
    Object.entries(wanted).flatMap(([name, value], index) => [
      [`Filter.${index + 1}.Name`, `tag:${tags[name as keyof typeof tags]}`],
      [`Filter.${index + 1}.Value.1`, value],
    ]),
  )

const tagOf = (xml: Xml, tag: keyof typeof tags): string => {
  const found = elementsAt(xml, 'tagSet/item').find((one) => textAt(one, 'key') === tags[tag])
  return found ? textAt(found, 'value') : ''
}

/** Volumes of etcd and of claims outlive their instance. */
const isRawDisk = (device: Xml): boolean =>
  textAt(device, 'ebs/deleteOnTermination') === 'true' &&
  [...rawDiskLetters].some((letter) => textAt(device, 'deviceName') === `/dev/sd${letter}`)

function instanceOf(xml: Xml): Instance {
  const state = textAt(xml, 'instanceState/name')
  return {
    state,
    machine: {
      id: textAt(xml, 'instanceId'),
      group: tagOf(xml, 'group'),
      role: tagOf(xml, 'role') as Role,
      zone: textAt(xml, 'placement/availabilityZone'),
      address: textAt(xml, 'privateIpAddress'),
      state: state === 'pending' ? 'starting' : state === 'running' ? 'running' : 'stopped',
      bootedAt: textAt(xml, 'launchTime'),
      hasRawDisks: elementsAt(xml, 'blockDeviceMapping/item').some(isRawDisk),
    },
  }
}

function volumeOf(xml: Xml): Volume {
  const [attachment] = elementsAt(xml, 'attachmentSet/item')
  return {
    id: textAt(xml, 'volumeId'),
    seat: tagOf(xml, 'seat'),
    etcd: tagOf(xml, 'etcd') as EtcdName,
    zone: textAt(xml, 'availabilityZone'),
    sizeGib: Number(textAt(xml, 'size')),
    ...(attachment ? { attachedTo: textAt(attachment, 'instanceId') } : {}),
  }
}
