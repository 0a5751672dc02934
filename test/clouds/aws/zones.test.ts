import { describe, expect, test } from 'vitest'
import { changesBetween } from '../../../src/clouds/aws/changes.ts'
import { accessTemplates } from '../../../src/clouds/aws/deployment.ts'
import { newNatZones, placementOf, sharedNatProblems } from '../../../src/clouds/aws/placement.ts'
import type { Template } from '../../../src/clouds/aws/resources.ts'
import type { AwsSpec, Declaration } from '../../../src/spec/types.ts'
import { declared, publicKey, resources, templateOf } from './template.ts'

const inZones = (letters: string, aws?: AwsSpec): Declaration =>
  declared({ zones: [...letters].map((one) => `us-east-1${one}`), masterZones: 'us-east-1b' }, aws)

const next = (deployed: Template, declaration: Declaration): Template =>
  templateOf(declaration, { placement: placementOf(declaration.cluster.spec, deployed) })

const zoneOf = (template: Template, { Ref }: { Ref: string }): string =>
  String(template.Resources[Ref]?.Properties?.['AvailabilityZone']).slice(-1)

const zonesWith = (template: Template, type: string): string =>
  resources(template, type)
    .map(({ properties }) => zoneOf(template, properties.SubnetId))
    .join('')

/** For each zone's machines, the zone of their NAT gateway. */
const waysOut = (template: Template): string[] =>
  resources(template, 'EC2::Route')
    .filter(({ properties }) => properties.NatGatewayId)
    .map(({ properties: { RouteTableId, NatGatewayId } }) => {
      const users = resources(template, 'EC2::SubnetRouteTableAssociation')
      const user = users.find(({ properties }) => properties.RouteTableId.Ref === RouteTableId.Ref)
      const gateway = resources(template, 'EC2::NatGateway').find(({ id }) => id === NatGatewayId.Ref)
      return `${zoneOf(template, user?.properties.SubnetId)} → ${zoneOf(template, gateway?.properties.SubnetId)}`
    })

/** CloudFormation refuses a template that names a resource which it lacks. */
const dangling = ({ Resources }: Template): string[] =>
  [...JSON.stringify(Resources).matchAll(/"(Holdfast\w+[\dA-F]{8})"/g)]
    .map(([, id = '']) => id)
    .filter((id) => !Resources[id])

const entrance = 'EC2::InstanceConnectEndpoint'
const fresh = templateOf(inZones('abc'))
const shared = templateOf(inZones('abc', { natPerZone: false }))

describe('the way out', () => {
  test('of each zone depends on no other zone', () => {
    expect(waysOut(fresh)).toEqual(['a → a', 'b → b', 'c → c'])
  })

  test('stays shared in a stack that was deployed so, with a warning until the declaration decides', () => {
    const warnings = (aws?: AwsSpec) => sharedNatProblems(inZones('abc', aws).cluster.spec, shared)

    expect(changesBetween(shared, next(shared, inZones('abc')))).toEqual([])
    expect(warnings()).toMatchObject([
      { severity: 'warning', message: expect.stringContaining('us-east-1a') },
    ])
    expect([...warnings({ natPerZone: false }), ...warnings({ natPerZone: true })]).toEqual([])
  })

  test('is added for each new zone of a cluster that had one zone, and the plan names the cost', () => {
    const small = templateOf(inZones('b'))
    const grown = next(small, inZones('abc'))

    expect(waysOut(grown)).toEqual(waysOut(fresh))
    expect(newNatZones(inZones('abc').cluster.spec, small)).toEqual(['us-east-1a', 'us-east-1c'])
    expect(
      changesBetween(small, grown).filter((line) => /^create EC2::(NatGateway|EIP) .*costs money/.test(line)),
    ).toHaveLength(4)
  })
})

describe('other zones', () => {
  test('in another order move neither the endpoint nor the gateway', () => {
    const reordered = next(shared, inZones('bca', { natPerZone: false }))

    expect([zonesWith(reordered, entrance), zonesWith(reordered, 'EC2::NatGateway')]).toEqual(['a', 'a'])
    expect(changesBetween(shared, reordered).filter((line) => !line.startsWith('change'))).toEqual([])
    expect(accessTemplates(shared, reordered)).toEqual([])
  })

  test('without the endpoint’s delete it first, and then create it in a zone that exists', () => {
    const after = next(fresh, inZones('dbc'))

    const templates = accessTemplates(fresh, after)

    expect(templates.map((one) => zonesWith(one, entrance))).toEqual(['', 'b'])
    expect(templates.flatMap(dangling)).toEqual([])
    const [without = fresh, moved = fresh] = templates
    expect(changesBetween(fresh, moved).filter((line) => line.includes(entrance))).toEqual([
      expect.stringContaining('it is replaced'),
    ])
    expect(changesBetween(moved, after).filter((line) => line.includes(entrance))).toEqual([])
    // A run that was killed between the two continues.
    const again = accessTemplates(without, next(without, inZones('dbc')))
    expect(again.map((one) => zonesWith(one, entrance))).toEqual(['b'])
  })
})

test('a new bastion is deployed before other changes, which a zone that is down could roll back', () => {
  const aws = { sshAccess: ['192.0.2.0/24'], sshPublicKey: publicKey, natPerZone: true }
  const after = templateOf(inZones('abc', aws), { agentSha256: 'b'.repeat(64) })

  const [first = shared, ...others] = accessTemplates(shared, after)

  expect(others).toEqual([])
  expect(dangling(first)).toEqual([])
  const changes = changesBetween(shared, first)
  expect(changes.filter((line) => !/^create .*(bastion|KeyPair)/i.test(line))).toEqual([])
  const [bastion] = resources(first, 'AutoScaling::AutoScalingGroup').slice(-1)
  expect(bastion?.properties.VPCZoneIdentifier).toHaveLength(3)
  expect(accessTemplates(first, after)).toEqual([])
})
