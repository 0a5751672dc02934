import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { IpAddresses, KeyPair, SecurityGroup, Vpc } from 'aws-cdk-lib/aws-ec2'
import { App, CfnParameter, Stack } from 'aws-cdk-lib/core'
import { expect, onTestFinished, test, vi } from 'vitest'
import { HoldfastCluster, type HoldfastClusterProps } from '../../../src/clouds/aws/cdk.ts'
import { plain, resources } from './template.ts'

vi.stubGlobal('HOLDFAST_AGENT_SHA256', 'a'.repeat(64))

const zones = ['us-east-1a']

function synthesize(more: (stack: Stack) => Partial<HoldfastClusterProps>, available = zones) {
  const outdir = mkdtempSync(join(tmpdir(), 'holdfast-test-cdk-'))
  onTestFinished(() => rmSync(outdir, { recursive: true }))
  const app = new App({ outdir, context: { '@aws-cdk/core:validateAgainstDefaultRules': false } })
  const stack = new Stack(app, 'Own', { env: { account: '123456789012', region: 'us-east-1' } })
  stack.node.setContext('availability-zones:account=123456789012:region=us-east-1', available)
  new HoldfastCluster(stack, 'Cluster', { clusterName: 'try', state: 's3://state', zones, ...more(stack) })
  const { template, messages } = app.synth().getStackByName('Own')
  return {
    template,
    errors: messages.filter(({ level }) => level === 'error').map(({ entry }) => entry.data),
    warnings: messages.filter(({ level }) => level === 'warning').map(({ entry }) => entry.data),
    stored: readFileSync(join(outdir, 'try.yaml'), 'utf8'),
  }
}

const vpcIn = (stack: Stack, cidr: string) => new Vpc(stack, 'Vpc', { ipAddresses: IpAddresses.cidr(cidr) })

test('security groups, CIDRs and a key pair of the same app reach the stack, but not the state store', () => {
  const { template, stored } = synthesize((stack) => {
    const vpc = vpcIn(stack, '10.1.0.0/16')
    const ids = ['One', 'Two'].map((id) => new SecurityGroup(stack, id, { vpc }).securityGroupId)
    return {
      vpc,
      workerSecurityGroups: [...ids, 'sg-12345678'],
      masterSecurityGroups: ids.slice(1),
      internalApiAccess: [vpc.vpcCidrBlock],
      sshKeyName: new KeyPair(stack, 'Key').keyPairName,
    }
  })

  const given = resources(template, 'EC2::LaunchTemplate').map(({ properties }) =>
    String(plain(properties.LaunchTemplateData.NetworkInterfaces[0].Groups.slice(1))),
  )
  expect(given).toEqual([
    expect.stringMatching(/^<Two\w+\.GroupId>$/),
    expect.stringMatching(/^<One\w+\.GroupId>,<Two\w+\.GroupId>,sg-12345678$/),
  ])
  expect(JSON.stringify(plain(template))).toMatch(/"CidrIp":"<Vpc\w+\.CidrBlock>"/)
  expect(JSON.stringify(plain(template))).toMatch(/"KeyName":"<Key\w+>"/)
  expect(stored).toContain('sg-12345678')
  expect(stored).not.toContain('Token')
})

test('wrong IDs are still refused, and so are tokens that Holdfast itself would have to read', () => {
  expect(() =>
    synthesize((stack) => ({ vpc: vpcIn(stack, '10.1.0.0/16'), workerSecurityGroups: ['web'] })),
  ).toThrow('not a security group ID')
  expect(() => synthesize((stack) => ({ podCidr: new CfnParameter(stack, 'Pods').valueAsString }))).toThrow(
    'known at synthesis time',
  )
})

test('a VPC in the Service CIDR needs another serviceCidr', () => {
  const inIt = (stack: Stack) => ({ vpc: vpcIn(stack, '10.100.0.0/16') })

  expect(synthesize(inIt).errors).toEqual([expect.stringContaining('overlaps 10.100.0.0/16')])
  expect(synthesize((stack) => ({ ...inIt(stack), serviceCidr: '172.20.0.0/16' }))).toMatchObject({
    stored: expect.stringContaining('172.20.0.0/16'),
    errors: [],
  })
})

test('the only warning is about NAT gateways that the app did not ask for, and target groups stay as deployed', () => {
  const three = ['us-east-1a', 'us-east-1b', 'us-east-1c']

  const { warnings, template } = synthesize(() => ({ zones: three }), three)

  expect(warnings).toEqual([expect.stringContaining('natPerZone')])
  expect(JSON.stringify(template)).not.toContain('"TargetType"')
  expect(synthesize(() => ({ zones: three, natPerZone: true }), three).warnings).toEqual([])
})
