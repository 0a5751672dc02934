import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { textAt } from '../../../src/base/aws/xml.ts'
import { silent } from '../../../src/base/events.ts'
import { awsApi } from '../../../src/clouds/aws/api.ts'
import { deployedWithImages, wantedImages } from '../../../src/clouds/aws/deployed-images.ts'
import { ownerOf } from '../../../src/clouds/aws/spec/tags.ts'
import type { PlanStep } from '../../../src/core/steps.ts'
import { applyCluster } from '../../../src/operations/cluster/apply.ts'
import { createCluster } from '../../../src/operations/cluster/create.ts'
import { type PlanOptions, planCluster } from '../../../src/operations/cluster/plan.ts'
import { replaceDeclared } from '../../../src/operations/cluster/replace.ts'
import type { ClusterFlags } from '../../../src/spec/flags.ts'
import { writeDeclaration } from '../../../src/spec/write.ts'
import { readDeclared } from '../../../src/state/declared.ts'
import type { Account } from '../../aws-emulator/account.ts'
import { lagMs } from '../../aws-emulator/lists.ts'
import { whyNoMoto } from '../../aws-emulator/moto.ts'
import { beforeAllWithAccount, type Operator } from './operator.ts'
import { declared, templateOf } from './template.ts'

const why = whyNoMoto()
const cluster = 'try.example.com'
const small = {
  zones: 'us-east-1a,us-east-1b',
  masterZones: 'us-east-1b',
  nodeCount: 1,
  kubernetesVersion: '1.36.3',
}

const changesIn = (steps: readonly PlanStep[]): string[] =>
  steps.flatMap((step) => (step.action === 'apply-stack' ? step.changes : []))

/** The tests follow each other. */
describe.skipIf(why)(`a deployed cluster${why ? ` (${why})` : ''}`, () => {
  let account: Account
  let operator: Operator
  let first: string
  let second: string

  const plan = (options?: PlanOptions) => planCluster(operator.operation, cluster, options)
  const declare = (flags: ClusterFlags) =>
    replaceDeclared(operator.operation, {
      sources: [{ text: writeDeclaration(declared({ ...small, ...flags })), file: 'mine.yaml' }],
      cluster,
    })
  const publish = async (): Promise<string> =>
    (await account.moto.ask('debian', { region: account.region })) as string
  const deployedImages = async (): Promise<(string | undefined)[]> => {
    const { declaration } = await readDeclared(operator.operation.store, cluster)
    const template = await deployedWithImages(
      awsApi(account.client, account.region),
      ownerOf(declaration.cluster),
    )
    return wantedImages(declaration, template).map(({ deployedId }) => deployedId)
  }

  beforeAllWithAccount(async (started, itsOperator) => {
    account = started
    operator = itsOperator
    first = await publish()
    await createCluster(operator.operation, declared(small))
    await applyCluster(operator.operation, cluster)
    await sleep(lagMs)
    second = await publish()
  })

  test('keeps its image through other changes, and gives it to a new group', async () => {
    await declare({ sshAccess: '192.0.2.0/24' })

    const { steps } = await applyCluster(operator.operation, cluster)

    expect(steps[0]).toMatchObject({ action: 'apply-stack', isAccessOnly: true })
    expect(await deployedImages()).toEqual([first, first, first])
    await sleep(lagMs)
    expect(await plan()).toMatchObject({ steps: [], outdated: [] })
  })

  test('would get the newest image with an upgrade, and the plan names both', async () => {
    const { steps } = await plan({
      change: ({ cluster: one, groups }) => ({
        cluster: { ...one, spec: { ...one.spec, kubernetesVersion: '1.37.3' } },
        groups,
      }),
    })

    expect(changesIn(steps).filter((line) => line.endsWith(`${second} instead of ${first}`))).toHaveLength(3)
  })

  test('gets the image that --force has planned, and then knows which machines have the old one', async () => {
    const { steps } = await plan({ replace: { force: true, groups: ['nodes'] } })
    await publish()

    for (const step of steps)
      if (step.action === 'apply-stack') await operator.cloud.apply(cluster, step, silent)

    expect(await deployedImages()).toEqual([first, second, first])
    await sleep(lagMs)
    expect((await plan()).outdated).toMatchObject([
      { machine: { group: 'nodes' }, differences: [`image ${first} → ${second}`] },
    ])
  })

  test('is not rolled if the quota has no room for the additional worker', async () => {
    account.front.limits.vcpus = 1

    expect((await plan()).problems.filter(({ severity }) => severity === 'error')).toEqual([])
    await expect(plan({ replace: {} })).rejects.toMatchObject({
      problems: [{ message: expect.stringContaining('needs 2 more') }],
    })
  })

  test('moves its endpoint with two deployments, before the zone goes', async () => {
    await declare({ sshAccess: '192.0.2.0/24', zones: 'us-east-1b' })
    const [step, ...others] = (await plan()).steps
    const before = account.front.calls.length

    if (step?.action === 'apply-stack') await operator.cloud.apply(cluster, step, silent)

    expect(changesIn(step ? [step] : [])).toContainEqual(
      expect.stringMatching(/InstanceConnectEndpoint.*replaced/),
    )
    expect(account.front.calls.slice(before).filter(({ action }) => action === 'UpdateStack')).toHaveLength(2)
    expect(changesIn(others)).toContainEqual(expect.stringMatching(/^delete EC2::Subnet/))
    expect((await plan()).steps).toEqual(others)
  })

  test('of an earlier release keeps the image that CloudFormation had looked up', async () => {
    const { declaration } = await readDeclared(operator.operation.store, cluster)
    const old = templateOf(declaration)
    const [key] = Object.keys(old.Parameters ?? {})
    const stacks = await account.call('cloudformation', 'DescribeStacks')
    const { cluster: name, uuid } = ownerOf(declaration.cluster)
    const tags = Object.entries({ cluster: name, uuid }).map(
      ([tag, value]) => `<member><Key>holdfast/${tag}</Key><Value>${value}</Value></member>`,
    )
    const answers: Record<string, string> = {
      GetTemplate: `<TemplateBody>${JSON.stringify(old).replaceAll('&', '&amp;').replaceAll('<', '&lt;')}</TemplateBody>`,
      DescribeStacks: `<Stacks><member><StackStatus>${textAt(stacks, 'DescribeStacksResult/Stacks/member/StackStatus')}</StackStatus><Tags>${tags.join('')}</Tags>
        <Parameters><member><ParameterKey>${key}</ParameterKey><ResolvedValue>${first}</ResolvedValue></member></Parameters></member></Stacks>`,
    }
    account.front.fault = ({ action }) =>
      answers[action] ? { answer: `<${action}Response>${answers[action]}</${action}Response>` } : undefined

    const { steps } = await plan()

    expect(steps.find(({ action }) => action === 'apply-stack')).toMatchObject({
      images: { 'master-us-east-1b': first, nodes: first, Bastion: first },
    })
    expect(changesIn(steps).filter((line) => line.includes('image'))).toEqual([])
  })
})
