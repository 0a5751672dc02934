import { randomBytes } from 'node:crypto'
import type { LivingMachine, SeatVolume } from '../../../agent/instance-provider.ts'
import { type AwsClient, awsError } from '../../../base/aws/client.ts'
import { elementsAt, parseXml, textAt, type Xml } from '../../../base/aws/xml.ts'
import { HoldfastError } from '../../../base/errors.ts'
import { until } from '../../../base/until.ts'
import { filters, machineOf, queryRequest, tagsOf, volumeOf } from '../api.ts'
import { rawDiskLetters } from '../spec/groups.ts'
import { isOwnedBy, type Owner, tags } from '../spec/tags.ts'

/** EC2 refused a request. `reason` is the EC2 error code, such as `VolumeInUse`. */
export class Ec2Error extends HoldfastError {
  readonly reason: string
  constructor(action: string, status: number, text: string) {
    const { code, message } = awsError(text)
    super('aws-refused', `AWS refused ${action}: ${code || status}${message && `: ${message}`}`, {
      remedy: 'If a permission is missing, add it to the instance role.',
    })
    this.reason = code
  }
}

export interface Instance {
  machine: LivingMachine
  /** EC2's state: pending, running, shutting-down, terminated, stopping or stopped. */
  state: string
  rawDisks: RawDisk[]
}

export interface RawDisk {
  /** The end of its device name, such as `f` for `/dev/sdf`. */
  letter: string
  volumeId: string
}

export interface Attachment {
  instanceId: string
  /** The requested name, such as `/dev/sdf`. */
  device: string
}

/** The EC2 calls that an agent makes. */
export interface Ec2 {
  instances(filter: Owner | { id: string }): Promise<Instance[]>
  /** The name of the auto scaling group that an instance belongs to. */
  scalingGroup(instanceId: string): Promise<string>
  /** Only queues the reboot. If the instance does not shut down, EC2 resets it after a few minutes. */
  reboot(instanceId: string): Promise<void>
  volumes(filter: (Owner & { seat: string }) | { id: string }): Promise<SeatVolume[]>
  /** The subset of `ids` that EC2 lists. */
  existingVolumes(ids: readonly string[]): Promise<string[]>
  attachment(volumeId: string): Promise<Attachment | undefined>
  attachVolume(volumeId: string, to: Attachment): Promise<void>
  /** Waits until it can be attached. @throws HoldfastError `volume-missing` if EC2 accepts the call and then fails. */
  createVolume(options: NewVolume): Promise<SeatVolume>
}

interface NewVolume {
  zone: string
  sizeGib: number
  tags: Record<string, string>
  /** Idempotency token: reusing it returns the same volume, unless its creation failed. */
  token: string
}

const creating = { timeoutMs: 30_000, everyMs: 1_500 }

export function ec2(client: AwsClient): Ec2 {
  async function call(action: string, parameters: Record<string, string>): Promise<Xml> {
    const { status, text } = await client(queryRequest('ec2', action, parameters))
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

  /** EC2 is eventually consistent, so a new volume may not be found at first. */
  async function statusOnceCreated(id: string): Promise<string | undefined> {
    const [found] = await describeVolumes({ 'VolumeId.1': id }).catch(() => [])
    const status = found && textAt(found, 'status')
    return status === 'creating' ? undefined : status
  }

  const replacedTokens = new Map<string, string>()

  /** EC2 refuses the token of a volume that has failed for about twelve hours, so the next attempt uses another one. */
  async function createOnce(token: string, parameters: Record<string, string>): Promise<Xml> {
    const create = () =>
      call('CreateVolume', { ...parameters, ClientToken: replacedTokens.get(token) ?? token })
    return create().catch((error: unknown) => {
      if (!(error instanceof Ec2Error && error.reason === 'IdempotentParameterMismatch')) throw error
      replacedTokens.set(token, `${token}-${randomBytes(4).toString('hex')}`)
      return create()
    })
  }

  return {
    async instances(filter) {
      const path = 'reservationSet/item/instancesSet/item'
      if ('id' in filter)
        return (await all('DescribeInstances', path, { 'InstanceId.1': filter.id })).map(instanceOf)
      // The bastion has no role.
      const found = await all(
        'DescribeInstances',
        path,
        filters({ [`tag:${tags.cluster}`]: filter.cluster, 'tag-key': tags.role }),
      )
      return found.filter((one) => isOwnedBy(filter, tagsOf(one))).map(instanceOf)
    },
    async scalingGroup(instanceId) {
      const [found] = await all('DescribeInstances', 'reservationSet/item/instancesSet/item', {
        'InstanceId.1': instanceId,
      })
      return (found && tagsOf(found)['aws:autoscaling:groupName']) ?? ''
    },
    async reboot(instanceId) {
      await call('RebootInstances', { 'InstanceId.1': instanceId })
    },
    async volumes(filter) {
      if ('id' in filter) return (await describeVolumes({ 'VolumeId.1': filter.id })).map(seatVolumeOf)
      const found = await describeVolumes(
        filters({ [`tag:${tags.cluster}`]: filter.cluster, [`tag:${tags.seat}`]: filter.seat }),
      )
      return found
        .filter((one) => isOwnedBy(filter, tagsOf(one)) && !isDeleted(textAt(one, 'status')))
        .map(seatVolumeOf)
    },
    async existingVolumes(ids) {
      // With `VolumeId`, one unknown ID would fail the whole call.
      const found = await describeVolumes(filters({ 'volume-id': ids }))
      return found.map((one) => textAt(one, 'volumeId'))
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
      const answer = await createOnce(token, {
        AvailabilityZone: zone,
        Size: String(sizeGib),
        VolumeType: 'gp3',
        Encrypted: 'true',
        'TagSpecification.1.ResourceType': 'volume',
        ...Object.fromEntries(
          Object.entries(given).flatMap(([name, value], index) => [
            [`TagSpecification.1.Tag.${index + 1}.Key`, name],
            [`TagSpecification.1.Tag.${index + 1}.Value`, value],
          ]),
        ),
      })
      const volume = seatVolumeOf(answer)
      const status = await until(() => statusOnceCreated(volume.id), creating)
      if (status === 'available' || status === 'in-use') return volume
      throw new HoldfastError(
        'volume-missing',
        `EC2 accepted ${volume.id}, but has not created it (${status ?? 'no response'}). Check that this machine's role may use the account's default EBS encryption key`,
      )
    },
  }
}

const isDeleted = (status: string): boolean => status.startsWith('delet')

/** etcd and PVC volumes outlive their instance; raw disks do not. */
const isRawDisk = (device: Xml): boolean =>
  textAt(device, 'ebs/deleteOnTermination') === 'true' &&
  [...rawDiskLetters].some((letter) => textAt(device, 'deviceName') === `/dev/sd${letter}`)

function instanceOf(xml: Xml): Instance {
  const rawDisks = elementsAt(xml, 'blockDeviceMapping/item')
    .filter(isRawDisk)
    .map((device) => ({
      letter: textAt(device, 'deviceName').slice(-1),
      volumeId: textAt(device, 'ebs/volumeId'),
    }))
  return {
    state: textAt(xml, 'instanceState/name'),
    machine: { ...machineOf(xml), hasRawDisks: rawDisks.length > 0 },
    rawDisks,
  }
}

const seatVolumeOf = (xml: Xml): SeatVolume => ({
  ...volumeOf(xml),
  // EC2 User Guide, "Data security": blocks that were never written are zero or pseudorandom.
  startsWithNoise: textAt(xml, 'snapshotId') === '',
})
