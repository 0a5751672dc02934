import { readFile } from 'node:fs/promises'
import { type AwsClient, awsClient } from '../../aws/client.ts'
import { operatorAws } from '../../aws/operator.ts'
import { signedPath } from '../../aws/sign.ts'
import { textAt, type Xml } from '../../aws/xml.ts'
import { HoldfastError, messageOf } from '../../common/errors.ts'
import { type AwsApi, awsApi, numbered } from './api.ts'
import { sshEntrance } from './ssh-entrance.ts'

/**
 * `ssh` runs this program to reach an instance: tunnel REGION INSTANCE PUBLIC-KEY-FILE. It gives the instance the key
 * for a minute, and connects standard input and output to its SSH port through the network's EC2 Instance Connect
 * Endpoint. Instances need no public address and no agent of AWS for that.
 */
const [region = '', instanceId = '', keyFile = ''] = process.argv.slice(2)

/** AWS closes a tunnel whose messages are larger than 65,000 bytes. */
const messageBytes = 32_768
const sshPort = '22'

try {
  await connect()
} catch (error) {
  process.stderr.write(`${messageOf(error)}\n`)
  process.exitCode = 1
}

async function connect(): Promise<void> {
  const { credentials, endpoint } = operatorAws()
  const client = awsClient({ region, credentials, endpoint })
  const api = awsApi(client, region)
  const [instance, key] = await Promise.all([describe(api), readFile(keyFile, 'utf8')])
  const vpc = textAt(instance, 'vpcId')
  const [entrance] = await Promise.all([sshEntrance(api, vpc), sendKey(client, key)])
  if (!entrance) throw new HoldfastError('host-unreachable', `${vpc} has no EC2 Instance Connect Endpoint`)
  const path = signedPath(
    {
      service: 'ec2-instance-connect',
      host: entrance.name,
      path: '/openTunnel',
      query: {
        instanceConnectEndpointId: entrance.id,
        privateIpAddress: textAt(instance, 'privateIpAddress'),
        remotePort: sshPort,
      },
    },
    region,
    await credentials(),
  )
  const scheme = endpoint?.startsWith('http:') ? 'ws' : 'wss'
  join(new WebSocket(`${scheme}://${entrance.name}${path}`))
}

async function describe(api: AwsApi): Promise<Xml> {
  const path = 'reservationSet/item/instancesSet/item'
  const [instance] = await api.all('ec2', 'DescribeInstances', path, numbered('InstanceId', [instanceId]))
  if (instance && textAt(instance, 'instanceState/name') === 'running') return instance
  throw new HoldfastError('machine-not-running', `${instanceId} is not running`)
}

async function sendKey(client: AwsClient, key: string): Promise<void> {
  const { status, text } = await client({
    service: 'ec2-instance-connect',
    method: 'POST',
    path: '/',
    headers: {
      'content-type': 'application/x-amz-json-1.1',
      'x-amz-target': 'AWSEC2InstanceConnectService.SendSSHPublicKey',
    },
    body: JSON.stringify({ InstanceId: instanceId, InstanceOSUser: 'root', SSHPublicKey: key.trim() }),
  })
  if (status !== 200) throw new HoldfastError('aws-refused', `AWS refused SendSSHPublicKey: ${text}`)
}

function join(socket: WebSocket): void {
  socket.binaryType = 'arraybuffer'
  socket.addEventListener('open', () => {
    process.stdin.on('data', (data: Buffer) => {
      for (let at = 0; at < data.length; at += messageBytes)
        socket.send(Uint8Array.from(data.subarray(at, at + messageBytes)))
    })
    process.stdin.on('end', () => socket.close())
  })
  socket.addEventListener('message', ({ data }) => process.stdout.write(Buffer.from(data)))
  socket.addEventListener('error', () => {
    process.stderr.write(`the EC2 Instance Connect Endpoint did not connect to ${instanceId}\n`)
  })
  // Standard input may still be open.
  socket.addEventListener('close', ({ code }) => process.exit(code === 1000 ? 0 : 1))
}
