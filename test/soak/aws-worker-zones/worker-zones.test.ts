import { describe, expect, test } from 'vitest'
import { elementsAt } from '../../../src/base/aws/xml.ts'
import type { Account } from '../../aws-emulator/account.ts'
import { whyNoMoto } from '../../aws-emulator/moto.ts'
import { beforeAllWithAccount } from '../../clouds/aws/operator.ts'
import { allWorkers, deployWorkers } from './workers.ts'

/* Against the emulator, without machines. The tests follow each other. */

describe.skipIf(whyNoMoto()).each([1, 2, 3])('%i workers in three zones', { timeout: 600_000 }, (size) => {
  let account: Account
  let workers: Awaited<ReturnType<typeof deployWorkers>>
  let zones: string[]

  const first = async () => (await workers.list())[0] ?? expect.unreachable()

  beforeAllWithAccount(async (started, operator) => {
    account = started
    workers = await deployWorkers(account, operator, size)
    zones = await workers.zones()
  })

  test('keep their zones through a rolling update', async () => {
    await account.moto.ask('scaling', { launchSeconds: 1 })
    await workers.apply(allWorkers)
    await account.moto.ask('scaling', { launchSeconds: 0 })

    expect(await workers.zones()).toEqual(zones)
    expect((await workers.plan()).steps).toEqual([])
  })

  test('keep their zones when one is repaired', async () => {
    await account.call('autoscaling', 'TerminateInstanceInAutoScalingGroup', {
      InstanceId: (await first()).id,
      ShouldDecrementDesiredCapacity: 'false',
    })

    expect(await workers.zones()).toEqual(zones)
  })

  test('keep their zones when one is deleted from the stack of an earlier release', async () => {
    const { id, group: AutoScalingGroupName } = await first()
    const balancers = await account.call('elasticloadbalancing', 'DescribeLoadBalancers')
    const path = 'DescribeLoadBalancersResult/LoadBalancers/member/AvailabilityZones/member/SubnetId'
    const VPCZoneIdentifier = String(elementsAt(balancers, path).map(({ text }) => text))
    await account.call('autoscaling', 'UpdateAutoScalingGroup', { AutoScalingGroupName, VPCZoneIdentifier })
    await account.call('autoscaling', 'ResumeProcesses', { AutoScalingGroupName })

    await workers.apply({ force: true, machines: [id] })

    expect(await workers.zones()).toEqual(zones)
  })

  if (size === 1) {
    test('return to the volume after scaling up, down, and to zero', async () => {
      for (const other of [3, 0]) {
        await workers.edit({ size: other })
        const { disruptions } = await workers.apply()
        expect(new Set(await workers.zones()).size).toBe(other)
        expect(JSON.stringify(disruptions).includes('shop/data')).toBe(other === 0)

        await workers.edit({ size })
        await workers.apply()
        expect(await workers.zones()).toEqual(zones)
      }
    })

    test('leave a zone that is removed from their group, and the plan names its volume', async () => {
      await workers.edit({ zones: account.zones.filter((zone) => !zones.includes(zone)) })

      const { disruptions } = await workers.apply()

      expect(JSON.stringify(disruptions)).toContain(`shop/data-${zones}`)
      expect(await workers.zones()).not.toEqual(zones)
    })

    test('return to a stranded volume when they are replaced', async () => {
      await workers.edit({ zones: [...account.zones] })
      await workers.apply(allWorkers)

      expect(await workers.zones()).toEqual(zones)
    })
  }

  if (size === 2) {
    test.each([1, 3, 4, 6])('keep their zones if a rolling update dies after %i changes', async (changes) => {
      await workers.edit({ nodeLabels: { round: `${changes}` } })
      let left = changes
      account.front.fault = ({ action }) =>
        /^(Update|TerminateInstanceIn)AutoScalingGroup$/.test(action) && left-- <= 0
          ? { answer: '<Lost/>' }
          : undefined
      await expect(workers.apply({})).rejects.toMatchObject({ code: 'aws-refused' })
      account.front.fault = undefined
      // The rerun then needs a deployment, while the surge worker runs.
      if (changes === 3) await workers.edit({ nodeLabels: { round: 'again' } })

      await workers.apply({})

      expect(await workers.zones()).toEqual(zones)
      expect(await workers.plan()).toMatchObject({ steps: [], outdated: [] })
    })

    test('keep their zones in a CDK app, which has no surge', async () => {
      await workers.change(({ cluster, groups }) => ({
        cluster: { ...cluster, spec: { ...cluster.spec, aws: { ...cluster.spec.aws, stack: 'Mine' } } },
        groups,
      }))
      await workers.apply(allWorkers)

      expect(await workers.zones()).toEqual(zones)
    })
  }

  if (size === 3) {
    test('keep their zones when they are scaled down and replaced in parallel', async () => {
      await workers.edit({ size: 6 })
      await workers.apply()

      await workers.edit({ size, rollingUpdate: { maxSurge: 1, maxUnavailable: 2 } })
      await workers.apply(allWorkers)

      expect(await workers.zones()).toEqual(zones)
      expect((await workers.plan()).steps).toEqual([])
    })

    test('leave removed zones one by one with `delete instance`', async () => {
      const [kept = '', next, last] = zones
      const { id } = (await workers.list()).find(({ zone }) => zone === next) ?? expect.unreachable()
      await workers.edit({ zones: [kept] })

      await workers.apply({ force: true, machines: [id] })
      expect(await workers.zones()).toEqual([kept, kept, last])

      await workers.apply()
      expect(await workers.zones()).toEqual([kept, kept, kept])
    })
  }
})
