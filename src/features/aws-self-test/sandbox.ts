import { randomBytes } from 'node:crypto'
import { parseBucketUrl } from '../../base/aws/bucket.ts'
import { awsClient } from '../../base/aws/client.ts'
import { operatorAws } from '../../base/aws/operator.ts'
import { textAt } from '../../base/aws/xml.ts'
import { InvalidInputError } from '../../base/errors.ts'
import { type AwsApi, awsApi, filters } from '../../clouds/aws/api.ts'
import { bucketFiles } from '../../clouds/aws/bucket.ts'
import { defaultMachineType } from '../../clouds/aws/defaults.ts'
import { isOnFreePlan } from '../../clouds/aws/preflight/account.ts'
import type { Operation } from '../../operations/operation.ts'
import { regionOf } from '../../spec/aws-zones.ts'
import { declarationFromFlags } from '../../spec/flags.ts'
import type { Declaration } from '../../spec/types.ts'
import { backupPrefix } from '../../state/backups/bucket.ts'
import { type BucketObjects, bucketObjects } from '../../state/backups/bucket-objects.ts'
import { declaredClusters } from '../../state/declared.ts'
import { openStore } from '../../state/store/open.ts'
import type { StateStore } from '../../state/store/store.ts'

/** The self-test's prefix and lock name. It cannot collide, because cluster names have no underscores. */
export const reservedName = 'self_test'
const answerTimeoutMs = 30_000
const memoryMib = { least: 2048, wanted: 4096 }

/** Where a self-test runs. */
export interface Sandbox {
  /** A separate state store under a prefix in the user's bucket. It never touches the user's clusters. */
  store: StateStore
  /** The objects under that prefix. */
  objects: BucketObjects
  /** In the bucket's region. */
  api: AwsApi
  /** Clusters of self-tests that were killed, failed to clean up, or are still running. */
  earlier: string[]
}

export const isTestCluster = (name: string): boolean => /^self-test-[0-9a-f]{6}$/.test(name)

/**
 * Changes nothing.
 * @throws InvalidInputError unless the user's store is in a bucket
 */
export async function findSandbox(users: StateStore): Promise<Sandbox> {
  const place = parseBucketUrl(users.location)
  if (!place) {
    const remedy = 'Add --state s3://BUCKET, or set HOLDFAST_STATE_STORE.'
    throw new InvalidInputError(`The self-test needs a bucket, not ${users.location}`, [], remedy)
  }
  // The operator policy allows deleting objects only under the backup prefix.
  const prefix = backupPrefix(place.prefix, reservedName).replace(/\/$/, '')
  const store = await openStore(`s3://${place.bucket}/${prefix}`)
  const earlier = await declaredClusters(store)
  const foreign = earlier.find((name) => !isTestCluster(name))
  if (foreign) {
    const message = `${store.location} is reserved for the self-test, but contains cluster ${foreign}`
    throw new InvalidInputError(message, [], 'Specify another bucket prefix with --state.')
  }
  const aws = operatorAws()
  const client = (region: string) => awsClient({ ...aws, region, timeoutMs: answerTimeoutMs })
  const asked = aws.region ?? 'us-east-1'
  const region = await bucketFiles(client(asked), asked, place).region()
  const objects = bucketObjects({ ...aws, region, bucket: place.bucket, prefix })
  return { store, objects, api: awsApi(client(region), region), earlier }
}

/** An operation in the self-test's store, which leaves the user's kubeconfig alone. */
export const operationAt = (
  users: Operation,
  { store }: Sandbox,
  changes: Partial<Pick<Operation, 'stop' | 'report'>> = {},
): Operation => ({
  ...users.fork({ store, ...changes }),
  kubeconfig: { files: [] },
})

/** One master and one worker with all defaults that the account allows, under a new name. */
export async function smallestCluster({ api }: Sandbox, givenZone: string | undefined): Promise<Declaration> {
  // The cluster's preflight checks warn if the account plan cannot be read.
  const freeType = (await isOnFreePlan(api).catch(() => false)) ? await freeMachineType(api) : undefined
  const type = freeType ?? defaultMachineType
  const zones = await usableZones(api, type)
  const zone = givenZone ?? zones[0]
  if (zone === undefined || !zones.includes(zone)) {
    throw new InvalidInputError(
      `The bucket's region ${api.region} has no zone ${givenZone ? `${givenZone} ` : ''}with machines of type ${type}`,
      [],
      zones.length > 0 ? `Use one of ${zones.join(', ')}.` : 'Use a bucket in another region.',
    )
  }
  const name = `self-test-${randomBytes(3).toString('hex')}`
  const { declaration, errors } = declarationFromFlags({
    name,
    cloud: 'aws',
    zones: zone,
    nodeCount: 1,
    masterSize: freeType,
    nodeSize: freeType,
  })
  if (declaration) return declaration
  throw new InvalidInputError("The self-test's cluster spec is invalid", errors, 'Nothing was changed.')
}

/** The Free plan's smallest x86 type with as much memory as the default one, or else its largest. Regions differ. */
async function freeMachineType(api: AwsApi): Promise<string> {
  const wanted = filters({ 'free-tier-eligible': 'true', 'processor-info.supported-architecture': 'x86_64' })
  const types = (await api.all('ec2', 'DescribeInstanceTypes', 'instanceTypeSet/item', wanted))
    .map((one) => ({ name: textAt(one, 'instanceType'), mib: Number(textAt(one, 'memoryInfo/sizeInMiB')) }))
    .filter(({ mib }) => mib >= memoryMib.least)
    .sort((one, other) => one.mib - other.mib)
  const type = types.find(({ mib }) => mib >= memoryMib.wanted) ?? types.at(-1)
  if (type) return type.name
  throw new InvalidInputError(
    `The Free plan allows no instance type in ${api.region} with enough memory for a master`,
    [],
    'Use a bucket in another region, or upgrade the account plan.',
  )
}

/** Local Zones are skipped, because most of them have no NAT gateways. */
async function usableZones(api: AwsApi, type: string): Promise<string[]> {
  const wanted = { LocationType: 'availability-zone', ...filters({ 'instance-type': type }) }
  const all = await api.all('ec2', 'DescribeInstanceTypeOfferings', 'instanceTypeOfferingSet/item', wanted)
  return all
    .map((one) => textAt(one, 'location'))
    .filter((zone) => regionOf(zone) === api.region)
    .sort()
}
