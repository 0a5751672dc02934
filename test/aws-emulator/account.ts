import { type AwsClient, awsClient } from '../../src/base/aws/client.ts'
import { textAt } from '../../src/base/aws/xml.ts'
import { destinationPolicy, discoveryPolicy, operatorPolicy } from '../../src/clouds/aws/policy.ts'
import type { StorePlace } from '../../src/clouds/aws/stack/roles.ts'
import { backupPrefix } from '../../src/state/backups/bucket.ts'
import { sampleBackup } from '../state/backups/sample.ts'
import { type AdminCall, adminCall } from './admin.ts'
import { type ApiFront, apiFront, type Call } from './api-front.ts'
import { startIam } from './iam.ts'
import { listen } from './listen.ts'
import { type Moto, type MotoOptions, startMoto } from './moto.ts'

/** An emulated account without machines. It has the IAM user `operator`, who has no permissions yet. */
export interface Account {
  moto: Moto
  front: ApiFront
  region: string
  zones: readonly string[]
  /** Where callers go whose policies are enforced. */
  endpoint: string
  /** What an operator's commands need. */
  env: Record<string, string>
  /** These two go to moto itself, and may do everything. */
  client: AwsClient
  call: AdminCall
  /** As an account that has been in use: a bucket, the operator's policy, and the roles of AWS's services. */
  prepare(bucket: string): Promise<void>
  /** A bucket for `--discovery-store`, and the operator's second policy. */
  addDiscoveryStore(bucket: string, isPublic?: boolean): Promise<void>
  /** The same for `spec.backups.destination`. */
  addDestination(bucket: string): Promise<void>
  /** Reads an address of S3 without credentials. */
  readPublic(url: string): Promise<string>
  /** @returns the zone's ID. */
  addZone(name: string, privateTo?: string): Promise<string>
  /** Adds backups of a cluster with this name, as if none had ever expired. */
  addBackups(place: StorePlace, cluster: string, days: number): Promise<void>
  stop(): Promise<void>
}

/** `hello`, the content of those backups. */
const sha256 = '2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824'

/** An IAM user's or an instance's. */
export const credentialsOf = (caller: string) => async () => ({
  accessKeyId: caller,
  secretAccessKey: 'secret',
})

export async function startAccount(
  options: MotoOptions & { onPassed?: (call: Call) => void } = {},
): Promise<Account> {
  const { host = '127.0.0.1', region = 'us-east-1' } = options
  const moto = await startMoto(options)
  const iam = startIam()
  const front = apiFront(moto, iam, options.onPassed)
  const endpoint = `http://${host}:${await listen(front.server, host)}`
  const timeouts = { timeoutMs: 60_000, retryMs: 60_000 }
  const client = awsClient({
    region,
    credentials: credentialsOf('admin'),
    endpoint: moto.endpoint,
    ...timeouts,
  })
  const call = adminCall(client)
  await call('iam', 'CreateUser', { UserName: 'operator' })
  async function addBucket(bucket: string, forOperator: object): Promise<void> {
    const place = `<CreateBucketConfiguration><LocationConstraint>${region}</LocationConstraint></CreateBucketConfiguration>`
    await client({
      service: 's3',
      method: 'PUT',
      path: `/${bucket}`,
      body: region === 'us-east-1' ? '' : place,
    })
    const policy = { PolicyName: bucket, PolicyDocument: JSON.stringify(forOperator) }
    const PolicyArn = textAt(await call('iam', 'CreatePolicy', policy), 'CreatePolicyResult/Policy/Arn')
    await call('iam', 'AttachUserPolicy', { UserName: 'operator', PolicyArn })
  }
  return {
    moto,
    front,
    region,
    zones: [...'abc'].map((letter) => region + letter),
    endpoint,
    env: {
      AWS_ENDPOINT_URL: endpoint,
      AWS_EC2_METADATA_DISABLED: 'true',
      AWS_ACCESS_KEY_ID: 'operator',
      AWS_SECRET_ACCESS_KEY: 'secret',
      AWS_REGION: region,
    },
    client,
    call,
    async prepare(bucket) {
      await addBucket(bucket, operatorPolicy(bucket))
      for (const service of ['autoscaling', 'elasticloadbalancing', 'ec2-instance-connect'])
        await call('iam', 'CreateServiceLinkedRole', { AWSServiceName: `${service}.amazonaws.com` })
    },
    async addDiscoveryStore(bucket, isPublic = true) {
      await addBucket(bucket, discoveryPolicy(bucket))
      const read = {
        Effect: 'Allow',
        Principal: '*',
        Action: 's3:GetObject',
        Resource: `arn:aws:s3:::${bucket}/*`,
      }
      const body = JSON.stringify({ Version: '2012-10-17', Statement: [read] })
      if (isPublic)
        await client({ service: 's3', method: 'PUT', path: `/${bucket}`, query: { policy: '' }, body })
    },
    addDestination: (bucket) => addBucket(bucket, destinationPolicy(bucket)),
    async readPublic(url) {
      const { host, pathname } = new URL(url)
      const answer = await fetch(`${endpoint}/${host.replace(`.s3.${region}.amazonaws.com`, '')}${pathname}`)
      if (!answer.ok) throw new Error(`${url}: ${answer.status}`)
      return answer.text()
    },
    async addZone(name, privateTo) {
      const vpc = `<VPC><VPCRegion>${region}</VPCRegion><VPCId>${privateTo}</VPCId></VPC><HostedZoneConfig><PrivateZone>true</PrivateZone></HostedZoneConfig>`
      const body = `<CreateHostedZoneRequest><Name>${name}.</Name><CallerReference>${Math.random()}</CallerReference>${privateTo ? vpc : ''}</CreateHostedZoneRequest>`
      const { text } = await client({
        service: 'route53',
        method: 'POST',
        path: '/2013-04-01/hostedzone',
        body,
      })
      return /hostedzone\/(\w+)/.exec(text)?.[1] ?? ''
    },
    async addBackups({ bucket, prefix }, cluster, days) {
      const record = sampleBackup(new Date(), { cluster, sha256 })
      await moto.ask('backups', { bucket, folder: backupPrefix(prefix, cluster), days, record })
    },
    async stop() {
      front.server.close()
      front.server.closeAllConnections()
      iam.stop()
      await moto.stop()
    },
  }
}
