import { createServer, type Server } from 'node:http'
import type { InstanceFacts } from './facts.ts'

export interface BootedInstance extends Pick<InstanceFacts, 'id' | 'zone' | 'address' | 'type'> {
  userData: string
  sshKeys(): string[]
  /** Who is about to end it. */
  endedBy(): 'group' | 'spot' | undefined
}

const role = 'machine'
const lifetimeHeader = 'x-aws-ec2-metadata-token-ttl-seconds'

/** EC2's metadata service, version 2, for all machines of a bridge: it identifies the caller by its address. */
export function metadataServer(instanceAt: (address: string) => BootedInstance | undefined): Server {
  return createServer((request, response) => {
    const send = (status: number, text = '') => response.writeHead(status).end(text)
    const instance = instanceAt(request.socket.remoteAddress ?? '')
    if (!instance) return send(404)
    // The token is bound to its instance. AWS's SDK for Go rejects one without its lifetime.
    if (request.method === 'PUT')
      return response
        .writeHead(200, { [lifetimeHeader]: request.headers[lifetimeHeader] ?? '' })
        .end(`token-of-${instance.id}`)
    if (request.headers['x-aws-ec2-metadata-token'] !== `token-of-${instance.id}`) return send(401)
    const path = (request.url ?? '').replace(/^\/[^/]+\//, '')
    if (path === 'meta-data/managed-ssh-keys/active-keys/root/')
      return send(200, instance.sshKeys().map(entryOf).join('\n'))
    const values = valuesOf(instance)
    const folder = path.replace(/\/?$/, '/')
    const entries = Object.keys(values).flatMap((key) =>
      key.startsWith(folder) ? [key.slice(folder.length).replace(/\/.*/, '/')] : [],
    )
    const found = values[path] ?? [...new Set(entries)].join('\n')
    return found === '' ? send(404) : send(200, found)
  })
}

function valuesOf({ id, address, zone, type, userData, endedBy }: BootedInstance): Record<string, string> {
  const region = zone.slice(0, -1)
  const credentials = {
    Code: 'Success',
    // `api-front.ts` finds the role by it.
    AccessKeyId: id,
    SecretAccessKey: 'secret',
    Token: 'session',
    Expiration: new Date(Date.now() + 3_600_000).toISOString(),
  }
  const interruption = {
    'meta-data/spot/instance-action': JSON.stringify({ action: 'terminate', time: new Date() }),
  }
  return {
    'user-data': userData,
    'dynamic/instance-identity/document': JSON.stringify(
      { accountId: '123456789012', instanceId: id, instanceType: type, availabilityZone: zone, region },
      null,
      2,
    ),
    // The EBS driver exits without these two, and without the type above.
    'meta-data/block-device-mapping/root': '/dev/xvda',
    'meta-data/network/interfaces/macs/02:00:00:00:00:01/device-number': '0',
    'meta-data/instance-id': id,
    'meta-data/instance-type': type,
    'meta-data/instance-life-cycle': 'spot',
    'meta-data/local-ipv4': address,
    'meta-data/local-hostname': `ip-${address.replaceAll('.', '-')}.${region}.compute.internal`,
    'meta-data/placement/availability-zone': zone,
    'meta-data/autoscaling/target-lifecycle-state': endedBy() === 'group' ? 'Terminated' : 'InService',
    [`meta-data/iam/security-credentials/${role}`]: JSON.stringify(credentials, null, 2),
    ...(endedBy() === 'spot' ? interruption : {}),
  }
}

/** As EC2 Instance Connect gives it to machines, with a signature that they may check. */
const entryOf = (key: string): string =>
  `#Timestamp=${Math.floor(Date.now() / 1000) + 60}\n${key}\nc2lnbmF0dXJl\n`
