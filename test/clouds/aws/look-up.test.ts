import { describe, expect, test } from 'vitest'
import type { AwsClient } from '../../../src/base/aws/client.ts'
import type { Problem } from '../../../src/base/errors.ts'
import { awsApi } from '../../../src/clouds/aws/api.ts'
import { wantedImages } from '../../../src/clouds/aws/deployed-images.ts'
import { observeCluster } from '../../../src/clouds/aws/observe.ts'
import { accountProblems } from '../../../src/clouds/aws/preflight/account.ts'
import { lookUpImages } from '../../../src/clouds/aws/preflight/images.ts'
import { lookUpNetwork } from '../../../src/clouds/aws/preflight/network.ts'
import type { ClusterFlags } from '../../../src/spec/flags.ts'
import { declared } from './template.ts'

type Answer = string | object | ((asked: URLSearchParams) => string)

/** An AWS with these answers, by action. Other lists are empty, and `denied` refuses. */
function apiWith(answers: Record<string, Answer>) {
  const client = (async ({ body, headers = {} }) => {
    const asked = new URLSearchParams(String(body))
    const target = headers['x-amz-target']?.split('.')[1]
    const action = target ?? asked.get('Action') ?? ''
    const given = answers[action]
    if (given === 'denied') return { status: 403, text: '<Error><Code>AccessDenied</Code></Error>' }
    const inner = typeof given === 'function' ? given(asked) : (given ?? '')
    return {
      status: 200,
      text: target ? JSON.stringify(given ?? {}) : `<${action}Response>${inner}</${action}Response>`,
    }
  }) as AwsClient
  return awsApi(client, 'us-east-1')
}

const set = (name: string, ...items: string[]) =>
  `<${name}>${items.map((one) => `<item>${one}</item>`).join('')}</${name}>`
const inShort = (problems: readonly Problem[]) =>
  problems.map(({ severity, path }) => `${severity} ${path.split('.').at(-1)}`)
const ownVolume = (more = '') =>
  set('volumeSet', set('tagSet', '<key>holdfast/cluster</key><value>try.example.com</value>') + more)

describe('the ranges of pods and Services', () => {
  const vpc = 'vpc-12345678'
  const network = (cidr: string, { secondary = cidr, route = '0.0.0.0/0' } = {}) => ({
    DescribeVpcs: set(
      'vpcSet',
      `<vpcId>${vpc}</vpcId><cidrBlock>${cidr}</cidrBlock>${set('cidrBlockAssociationSet', `<cidrBlock>${secondary}</cidrBlock><cidrBlockState><state>associated</state></cidrBlockState>`)}`,
    ),
    DescribeRouteTables: set(
      'routeTableSet',
      set('routeSet', `<destinationCidrBlock>${route}</destinationCidrBlock>`),
    ),
  })
  const found = async (
    answers: Record<string, Answer>,
    flags: ClusterFlags = { vpc },
    isDeployed = false,
  ) => {
    const { problems } = await lookUpNetwork(apiWith(answers), declared(flags), [], isDeployed)
    return inShort(problems.filter(({ path }) => path.includes('networking')))
  }

  test('must not overlap any range of the VPC, and should not overlap its routes', async () => {
    expect(await found(network('10.1.0.0/16'))).toEqual([])
    expect(await found(network('10.100.0.0/16'))).toEqual(['error serviceCidr'])
    expect(await found(network('10.100.0.0/16'), { vpc, serviceCidr: '172.20.0.0/16' })).toEqual([])
    expect(await found(network('10.1.0.0/16', { secondary: '10.244.8.0/24' }))).toEqual(['error podCidr'])
    expect(await found(network('10.1.0.0/16', { route: '10.0.0.0/8' }))).toEqual([
      'warning podCidr',
      'warning serviceCidr',
    ])
  })

  test('must not overlap the default range of the cluster’s own VPC', async () => {
    expect(await found({}, { podCidr: '10.0.0.0/14' })).toEqual(['error podCidr'])
  })

  test('block nothing once the cluster has a stack or volumes', async () => {
    const overlapping = network('10.100.0.0/16')

    expect(await found(overlapping, { vpc }, true)).toEqual(['warning serviceCidr'])
    expect(await found({ ...overlapping, DescribeVolumes: ownVolume() })).toEqual(['warning serviceCidr'])
  })

  test('can change until then, although the VPC exists', async () => {
    const observed = (more = {}) =>
      observeCluster(apiWith({ ...network('10.100.0.0/16'), ...more }), declared({ vpc }).cluster)

    expect((await observed()).network).toBeUndefined()
    expect((await observed({ DescribeVolumes: ownVolume() })).network?.device).toBe(vpc)
  })
})

describe('the default key for disks', () => {
  const Arn = 'arn:aws:kms:us-east-1:123456789012:key/1'
  const key = (KeyManager: string, KeyState = 'Enabled') => ({
    DescribeKey: { KeyMetadata: { Arn, KeyManager, KeyState } },
  })

  test.each([
    ['AWS’s own', key('AWS'), []],
    ['a customer’s', key('CUSTOMER'), ['warning account']],
    [
      'one that masters use already',
      { ...key('CUSTOMER'), DescribeVolumes: ownVolume(`<kmsKeyId>${Arn}</kmsKeyId>`) },
      [],
    ],
    ['a disabled one', key('CUSTOMER', 'Disabled'), ['error account']],
    ['one that the operator may not see', { DescribeKey: 'denied' }, ['warning account']],
    ['unknown', { GetEbsDefaultKmsKeyId: 'denied' }, ['warning account']],
  ])('is %s', async (_, answers, expected) => {
    const api = apiWith({ GetEbsDefaultKmsKeyId: `<kmsKeyId>${Arn}</kmsKeyId>`, ...answers })

    expect(inShort(await accountProblems(api, declared(), 0))).toEqual(expected)
  })
})

test('NAT gateways need room in the quota for addresses', async () => {
  const api = apiWith({
    GetEbsDefaultKmsKeyId: '<kmsKeyId>alias/aws/ebs</kmsKeyId>',
    GetServiceQuota: { Quota: { Value: 5 } },
    DescribeAddresses: set('addressesSet', '', '', '', '<serviceManaged>alb</serviceManaged>'),
  })

  expect(await accountProblems(api, declared(), 2)).toEqual([])
  expect(inShort(await accountProblems(api, declared(), 3))).toEqual(['error natPerZone'])
})

describe('an image with a name', () => {
  const declaration = declared({ image: '123456789012/ubuntu-*' })
  const deprecated = '<imageId>ami-1</imageId><deprecationTime>2020-01-01T00:00:00.000Z</deprecationTime>'
  /** As in EC2, a search hides what is deprecated, and an ID does not. */
  const api = apiWith({
    DescribeImages: (asked) =>
      asked.get('ImageId.1') === 'ami-1' || asked.has('IncludeDeprecated')
        ? set('imagesSet', deprecated)
        : '',
  })

  test('is used with a warning after its publisher has deprecated it', async () => {
    const { images, problems } = await lookUpImages(api, declaration, wantedImages(declaration, undefined))

    expect([images['nodes']?.id, inShort(problems)]).toEqual(['ami-1', ['warning image']])
  })

  test('is looked up again if the deployed one was withdrawn', async () => {
    const wanted = wantedImages(declaration, undefined).map((one) => ({ ...one, deployedId: 'ami-0' }))

    const { images, problems } = await lookUpImages(api, declaration, wanted)

    expect(images['nodes']?.id).toBe('ami-1')
    expect(problems).toMatchObject([{ severity: 'warning', message: expect.stringContaining('ami-0') }])
  })
})
