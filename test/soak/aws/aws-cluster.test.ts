import { randomUUID } from 'node:crypto'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import type { ListedBackup } from '../../../src/operations/backups/backups.ts'
import type { Fault } from '../../aws-emulator/api-front.ts'
import { type Bed, startBed, storePlace } from '../../aws-emulator/bed.ts'
import { whyNoMoto } from '../../aws-emulator/moto.ts'
import { type Aws, openRealAccount, realSettings } from '../../aws-emulator/real-account.ts'
import { type AwsCluster, callsOf, clusterOn, ids } from '../../e2e/support/aws-cluster.ts'
import { expectDrillsPastVictim, expectMetrics, expectPageAndBundle } from '../../e2e/support/aws-watching.ts'
import { ensure, get, nodes, remove } from '../../e2e/support/client.ts'
import { nothingLost, slack } from '../../e2e/support/expectations.ts'
import { defined, eventually, throughout } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

const real = realSettings(process.env)
const name = real ? `soak-${randomUUID().slice(0, 8)}` : 'ha.example.com'
const why = real ? undefined : whyNoMoto()
/** These inject faults into AWS's API, or must be faster than AWS. */
const onBed = test.runIf(!real)
const hourMs = 3_600_000

let aws: Aws
let bed: Bed | undefined
let cluster: AwsCluster

const theBed = () => defined(bed, 'the bed')

const says = (text: string) =>
  eventually(`a machine says "${text}"`, 90_000, async () =>
    expect(await cluster.holdfast('get', 'machines', name, '-o', 'json')).toContain(text),
  )

async function withFault(fault: Fault, action: () => Promise<unknown>): Promise<void> {
  await cluster.whileWriting(async () => {
    theBed().front.fault = fault
    await action().finally(() => {
      theBed().front.fault = undefined
    })
  })
}

/** Three masters and a worker on an emulated AWS (test/aws-emulator/bed.ts) or a real one, made and changed by the real commands. */
describe.skipIf(why)(
  `a cluster on AWS${why ? ` (${why})` : ''}`,
  { timeout: real ? hourMs : 600_000 },
  () => {
    beforeAll(async () => {
      bed = real ? undefined : await startBed()
      const { bucket, prefix } = real ? { bucket: real.bucket, prefix: name } : storePlace
      aws = real ? await openRealAccount(real, name, prefix) : theBed()
      cluster = clusterOn(aws, name, `s3://${bucket}/${prefix}`)
    })
    afterEach((context) => cluster.afterTest(context))
    afterAll(async () => {
      // If that fails, the state store stays, so that the user can try again.
      if (real && (await cluster.holdfast('get', 'clusters')).includes(name))
        await cluster.holdfast('delete', 'cluster', name, '--yes', '--delete-data')
      await cluster?.close()
    }, hourMs)

    test('is created with kops’ command', async () => {
      await bed?.addZone('example.com')
      const zones = aws.zones.join()
      const flags = `--node-count 1 --zones ${zones} --master-zones ${zones} --node-size t3.medium --master-size t3.medium
      --topology private --networking weave ${real ? `--api-access ${real.access}` : '--dns-zone example.com'}`
      await cluster.holdfast(
        'create',
        'cluster',
        ...flags.split(/\s+/),
        '--cloud-labels',
        'Team=Dev,Owner=John Doe',
        name,
      )

      await cluster.holdfast('update', 'cluster', name, '--yes')

      console.log(`works ${await cluster.works(100 * slack)} s after the deployment`)
      expect(await cluster.connect()).toMatch(real ? /\.elb\./ : `https://api.${name}:6443`)
      expect(await cluster.holdfast('get', 'machines', name, '-o', 'json')).not.toContain('differences')
      expect(await cluster.readyNodes()).toEqual(ids(aws.machines()))
      expect(
        cluster
          .masters()
          .map(({ zone }) => zone)
          .sort(),
      ).toEqual(aws.zones)
      expect(await cluster.holdfast('shell', cluster.worker().id, 'hostname')).toMatch(/^ip-10-/)
    })

    test('the cloud and the control plane keep their contracts', () => cluster.conforms())

    test('a terminated master is replaced and gets its volumes back', async () => {
      const before = ids(await cluster.volumes())
      const { id } = cluster.masterIn(0)

      await cluster.whileWriting(async () => {
        await cluster.terminate(id)
        console.log(`works again after ${await cluster.works(45 * slack)} s`)
      })

      const next = cluster.masterIn(0)
      const calls = bed ? callsOf(bed, next.id, 'ec2') : []
      expect(calls.length, calls.join()).toBeLessThanOrEqual(30)
      const after = await cluster.volumes()
      expect(next.id).not.toBe(id)
      expect(ids(after)).toEqual(before)
      expect(after.filter(({ attachedTo }) => attachedTo === next.id)).toHaveLength(2)
    })

    test('drills see it heal after a partition and after a killed worker', () =>
      expectDrillsPastVictim(cluster, name))

    test('the page’s server sees every master, and a support bundle has their logs', () =>
      expectPageAndBundle(cluster, name))

    onBed('the exported certificate gets a master’s metrics on a worker', () => expectMetrics(cluster, name))

    onBed('a deleted volume is replaced, and one that is attached elsewhere is waited for', async () => {
      const before = await cluster.volumes()
      const { id } = cluster.masterIn(1)
      const own = (etcd: string) =>
        defined(
          before.find((one) => one.attachedTo === id && one.etcd === etcd),
          etcd,
        ).id
      const thief = await theBed().addInstance(id, { isBare: true })
      const elsewhere = { VolumeId: own('events'), InstanceId: thief, Device: '/dev/sdk' }

      await cluster.whileWriting(async () => {
        await cluster.terminate(id)
        await aws.call('ec2', 'DeleteVolume', { VolumeId: own('main') })
        await aws.call('ec2', 'AttachVolume', elsewhere)
        await says(thief)
        await cluster.terminate(thief)
        await cluster.works()
      })

      const after = ids(await cluster.volumes())
      expect(after).toHaveLength(6)
      expect(ids(before).filter((one) => !after.includes(one))).toEqual([own('main')])
    })

    onBed('S3 fails for two minutes: the API works, and a dead master returns afterwards', async () => {
      await withFault(
        ({ service }) => (service === 's3' ? { status: 503, code: 'ServiceUnavailable' } : undefined),
        async () => {
          await cluster.terminate(cluster.masterIn(2).id)
          await sleep(15_000)
          await throughout(105_000, async () =>
            expect(await cluster.readyNodes()).toContain(cluster.masterIn(0).id),
          )
        },
      )

      await cluster.works()
    })

    onBed('EC2 throttles and its lists lack machines and volumes: nothing healthy is replaced', async () => {
      const before = ids(await cluster.volumes())
      const spared = (await nodes(cluster.client())).filter(
        ({ metadata }) => metadata.name !== cluster.masterIn(0).id,
      )
      let count = 0
      const fault: Fault = ({ service, action, body, from }) => {
        if (service !== 'ec2') return undefined
        if (count++ % 2 === 0) return { status: 503, code: 'RequestLimitExceeded' }
        if (!body.includes('Filter.1')) return undefined
        // The caller finds only itself, and none of its volumes.
        if (action === 'DescribeInstances')
          return { body: `${body}&Filter.3.Name=private-ip-address&Filter.3.Value.1=${from}` }
        return { body: `${body}&Filter.3.Name=status&Filter.3.Value.1=error` }
      }

      await withFault(fault, async () => {
        await cluster.terminate(cluster.masterIn(0).id)
        await sleep(50_000)
      })

      await cluster.works()
      expect(ids(await cluster.volumes())).toEqual(before)
      const uids = (await nodes(cluster.client())).map(({ metadata }) => metadata.uid)
      expect(uids).toEqual(expect.arrayContaining(spared.map(({ metadata }) => metadata.uid)))
    })

    onBed('two instances race for one seat, and one gets both volumes', async () => {
      const before = ids(await cluster.volumes())
      const { id } = cluster.masterIn(1)

      await cluster.whileWriting(async () => {
        const rival = await theBed().addInstance(id, { isBare: false })
        await cluster.terminate(id)
        await eventually('one of them has the volumes', 90_000, async () => {
          const [main, events] = (await cluster.volumes()).filter(({ seat }) => seat === 'b')
          expect(defined(main?.attachedTo, 'holder')).toBe(events?.attachedTo)
          await says(`seat b is held by ${main?.attachedTo}`)
        })
        await cluster.terminate(rival)
        await cluster.works()
      })

      expect(ids(await cluster.volumes())).toEqual(before)
    })

    test('a master restarts a worker whose kubelet has ended', async () => {
      const { id } = cluster.worker()
      const declare = async (after: string) => {
        const [group] = [
          JSON.parse(await cluster.holdfast('get', 'ig', 'nodes', '--name', name, '-o', 'json')),
        ].flat()
        const file = join(cluster.computer, 'nodes.yaml')
        writeFileSync(file, JSON.stringify({ ...group, spec: { ...group.spec, repair: { after } } }))
        await cluster.holdfast('replace', '-f', file)
      }
      const hasKubelet = async () =>
        (await cluster.start(['shell', id, 'systemctl', 'is-active', 'kubelet'])).code === 0
      await declare('30s')

      await cluster.holdfast('shell', id, 'systemctl', 'stop', 'kubelet')

      await sleep(60_000)
      await eventually('a reboot', real ? 900_000 : 180_000, async () =>
        expect(await hasKubelet()).toBe(true),
      )
      await declare('5m')
      await cluster.works()
      const reboots = bed?.front.calls.filter(({ action }) => action === 'RebootInstances')
      if (reboots)
        expect(reboots.map(({ body }) => new URLSearchParams(body).get('InstanceId.1'))).toEqual([id])
      expect(await cluster.readyNodes()).toContain(id)
    })

    onBed('masters copy backups to a second bucket with their role, a large one in parts', async () => {
      await theBed().addDestination('offsite')
      await cluster.declareSpec({ backups: { destination: 's3://offsite/copies' } })
      const configMaps = '/api/v1/namespaces/default/configmaps'
      const names = Array.from({ length: 70 }, (_, at) => `filling-${at}`)
      for (const one of names)
        await ensure(cluster.client(), configMaps, { metadata: { name: one }, data: { x: 'x'.repeat(1e6) } })

      await cluster.holdfast('update', 'cluster', name, '--yes')

      const listed = JSON.parse(
        await cluster.holdfast('backup', 'list', name, '-o', 'json'),
      ) as ListedBackup[]
      const newest = listed.find(({ etcd }) => etcd === 'main')
      expect(newest).toMatchObject({ copiedTo: 's3://offsite/copies' })
      expect(newest?.damage).toBeUndefined()
      expect(newest?.sizeBytes).toBeGreaterThan(64 * 2 ** 20)
      for (const one of names) await remove(cluster.client(), `${configMaps}/${one}`)
      await cluster.works()
    })

    test('a rolling update gives every machine new settings, and a secret from the bucket', async () => {
      const before = ids(aws.machines())
      const { zone } = cluster.worker()
      writeFileSync(join(cluster.computer, 'secret'), 'rumpelstiltskin')
      const files = [{ path: '/etc/secret', content: { fromFile: 'secret' }, roles: ['node'] }]
      await cluster.declareSpec({
        files,
        kubelet: { maxPods: 70 },
        apiServer: { extraArgs: { 'event-ttl': '2h' } },
      })

      await cluster.whileWriting(() => cluster.holdfast('rolling-update', 'cluster', name, '--yes'))

      expect(await cluster.holdfast('shell', cluster.worker().id, 'cat', '/etc/secret')).toContain(
        'rumpelstiltskin',
      )
      // The coordinating master deletes the last machine's Node once the cloud lists it as terminated.
      await eventually('only new nodes', real ? 300_000 : 60_000, async () =>
        expect((await nodes(cluster.client())).map(({ status }) => status.capacity.pods)).toEqual(
          Array(4).fill('70'),
        ),
      )
      expect(ids(aws.machines()).filter((id) => !before.includes(id))).toHaveLength(4)
      expect(cluster.worker().zone).toBe(zone)
    })

    test('is rebuilt from the bucket and the volumes alone, and a kubeconfig with its name still works', async () => {
      const before = ids(await cluster.volumes())
      const writer = await startWriter(cluster.client())
      await sleep(5_000)
      await cluster.holdfast('delete', 'cluster', name, '--keep-volumes', '--yes')
      const writes = await writer.stop({ keep: true })
      await eventually('no machine is left', 30_000, async () => expect(aws.machines()).toEqual([]))
      rmSync(cluster.computer, { recursive: true })

      await cluster.holdfast('update', 'cluster', name, '--yes')

      await cluster.works()
      if (bed) {
        const { records, balancers } = await bed.moto.facts()
        expect(records).toEqual({ [`api.${name}`]: balancers[0]?.name })
      } else {
        const former = cluster.client()
        await cluster.connect()
        Object.assign(former, cluster.client())
      }
      await get(cluster.client(), '/version')
      nothingLost(await writes.stop(), 20)
      expect(ids(await cluster.volumes())).toEqual(before)
    })

    test('three masters become one and three again, and a worker comes and goes', async () => {
      const scale = async (masters: number, workers: number) => {
        await cluster.holdfast(
          'scale',
          'cluster',
          name,
          `--masters=${masters}`,
          `--workers=${workers}`,
          '--yes',
        )
        expect([cluster.masters().length, aws.machines().length]).toEqual([masters, masters + workers])
      }

      await cluster.whileWriting(async () => {
        await scale(1, 2)
        await scale(3, 1)
      })
    })

    test('is deleted with its volumes', async () => {
      const [volume = ''] = ids(await cluster.volumes())

      await cluster.holdfast('delete', 'cluster', name, '--yes')

      await eventually('nothing is left', 120_000, async () => {
        expect(aws.machines()).toEqual([])
        await expect(aws.call('ec2', 'DescribeVolumes', { 'VolumeId.1': volume })).rejects.toThrow(volume)
      })
    })
  },
)
