import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { parseUsage, usageScript } from '../../bench/agent.ts'
import { textAt } from '../../src/aws/xml.ts'
import type { Volume } from '../../src/clouds/cloud.ts'
import type { DrillReport } from '../../src/drills/index.ts'
import { hasHealed } from '../../src/drills/verdict.ts'
import type { Fault } from '../aws/api-front.ts'
import { type Bed, startBed, storePlace } from '../aws/bed.ts'
import { whyNoMoto } from '../aws/moto.ts'
import { isReady, nodes, type Target, targetOf } from './support/client.ts'
import { nothingLost, slack } from './support/expectations.ts'
import { runAt } from './support/operator.ts'
import { isSoak } from './support/place.ts'
import { defined, eventually, throughout } from './support/wait.ts'
import { startWriter } from './support/writer.ts'

const cluster = 'ha.example.com'
const why = whyNoMoto()
const soak = test.runIf(isSoak)

let bed: Bed
let computer: string
let target: Target

const start = (words: string[]) =>
  runAt(computer, words, {
    env: { ...bed.env, KOPS_STATE_STORE: `s3://${storePlace.bucket}/${storePlace.prefix}` },
  })

async function holdfast(...words: string[]): Promise<string> {
  const { code, out, said } = await start(words)
  expect(code, said).toBe(0)
  return out
}

/** Seconds until every check passes. */
async function works(withinSeconds = 240): Promise<number> {
  const began = performance.now()
  await holdfast('validate', 'cluster', cluster, '--wait', `${withinSeconds}s`)
  return Math.round((performance.now() - began) / 1000)
}

const ids = (items: readonly { id: string }[]) => items.map(({ id }) => id).sort()
const masters = () => bed.machines().filter(({ role }) => role === 'master')
const masterIn = (letter: string) =>
  defined(
    masters().find(({ zone }) => zone.endsWith(letter)),
    `master ${letter}`,
  )
const volumes = async () => JSON.parse(await holdfast('get', 'volumes', cluster, '-o', 'json')) as Volume[]
const callsOf = (address: string, wanted: string) =>
  bed.front.calls.flatMap(({ from, service, action }) =>
    from === address && service === wanted ? [action] : [],
  )
const readyNodes = async () =>
  (await nodes(target))
    .filter(isReady)
    .map(({ metadata }) => metadata.name)
    .sort()

async function terminate(id: string): Promise<void> {
  await bed.call('ec2', 'TerminateInstances', { 'InstanceId.1': id })
}

const says = (text: string) =>
  eventually(`a machine says "${text}"`, 90_000, async () =>
    expect(await holdfast('get', 'machines', cluster, '-o', 'json')).toContain(text),
  )

/** An independent client writes meanwhile, and must find all of it afterwards. */
async function whileWriting(action: () => Promise<unknown>, fault?: Fault): Promise<void> {
  const writer = await startWriter(target)
  bed.front.fault = fault
  try {
    await action()
  } finally {
    bed.front.fault = undefined
    await writer.stop({ keep: true })
  }
  const writes = await writer.stop()
  console.log(JSON.stringify(writes))
  nothingLost(writes, 20)
}

/** Three masters and a worker on an emulated AWS (test/aws/bed.ts), made and changed by the real commands. */
describe.skipIf(why)(`a cluster on AWS${why ? ` (${why})` : ''}`, () => {
  beforeAll(async () => {
    computer = mkdtempSync(join(tmpdir(), 'hf-laptop-'))
    bed = await startBed()
  })
  afterEach(async ({ task }) => {
    if (task.result?.state !== 'fail') return
    for (const { id } of bed.machines()) console.log((await start(['logs', id, '--tail', '12'])).said)
  })
  afterAll(async () => {
    await bed?.stop()
    rmSync(computer, { recursive: true, force: true })
  })

  test('is created with kops’ command', async () => {
    const named = { GroupName: 'mine', GroupDescription: 'mine', VpcId: bed.vpc }
    const group = textAt(await bed.call('ec2', 'CreateSecurityGroup', named), 'groupId')
    const image = textAt(await bed.call('ec2', 'RegisterImage', { Name: 'debian' }), 'imageId')
    const body =
      '<CreateHostedZoneRequest><Name>example.com.</Name><CallerReference>1</CallerReference></CreateHostedZoneRequest>'
    await bed.client({ service: 'route53' as never, method: 'POST', path: '/2013-04-01/hostedzone', body })
    const zones = bed.zones.join()
    const flags = `--node-count 1 --zones ${zones} --master-zones ${zones} --dns-zone example.com
      --node-size t2.medium --master-size t2.medium --node-security-groups ${group} --master-security-groups ${group}
      --topology private --networking weave --image ${image} --vpc ${bed.vpc}`
    await holdfast(
      'create',
      'cluster',
      ...flags.split(/\s+/),
      '--cloud-labels',
      'Team=Dev,Owner=John Doe',
      cluster,
    )

    await holdfast('update', 'cluster', cluster, '--yes')

    console.log(`works ${await works(60 * slack)} s after the deployment`)
    await holdfast('export', 'kubeconfig', cluster)
    target = targetOf(cluster, join(computer, 'config'))
    expect(await holdfast('get', 'machines', cluster, '-o', 'json')).not.toContain('differences')
    expect(await readyNodes()).toEqual(ids(bed.machines()))
    expect(
      masters()
        .map(({ zone }) => zone)
        .sort(),
    ).toEqual(bed.zones)
  })

  soak('idle masters make few calls and need little memory', async () => {
    // Until the first backups are taken.
    await sleep(90_000)
    bed.front.calls.length = 0

    await sleep(119_000)

    for (const { id, address } of masters()) {
      const [ec2, s3] = [callsOf(address, 'ec2'), callsOf(address, 's3')]
      const { rssMb } = parseUsage(await holdfast('shell', id, 'sh', '-c', usageScript))
      console.log(`${id}: ${ec2.length} calls to EC2 and ${s3.length} to S3 in two minutes, ${rssMb} MB`)
      expect.soft(ec2.length, ec2.join()).toBeLessThanOrEqual(2 * 2)
      expect.soft(s3.length, s3.join('\n')).toBeLessThanOrEqual(2 * 10)
      expect.soft(rssMb).toBeLessThanOrEqual(90)
    }
  })

  test('a terminated master is replaced and gets its volumes back', async () => {
    const before = ids(await volumes())
    const { id } = masterIn('a')

    await whileWriting(async () => {
      bed.front.calls.length = 0
      await terminate(id)
      console.log(`works again after ${await works(45 * slack)} s`)
    })

    const next = masterIn('a')
    const calls = callsOf(next.address, 'ec2')
    expect(calls.length, calls.join()).toBeLessThanOrEqual(30)
    const after = await volumes()
    expect(next.id).not.toBe(id)
    expect(ids(after)).toEqual(before)
    expect(after.filter(({ attachedTo }) => attachedTo === next.id)).toHaveLength(2)
  })

  soak('a drill works from outside the network', async () => {
    const { out, said } = await start(['drill', 'kill-master', cluster, '--leader', '-o', 'json'])

    expect(out, said).toContain('verdict')
    const { verdict, fullStrengthMs } = JSON.parse(out) as DrillReport
    expect(hasHealed(verdict, fullStrengthMs), said).toBe(true)
    await works()
  })

  soak('a deleted volume is replaced, and one that is attached elsewhere is waited for', async () => {
    const before = await volumes()
    const { id } = masterIn('b')
    const own = (etcd: string) =>
      defined(
        before.find((one) => one.attachedTo === id && one.etcd === etcd),
        etcd,
      ).id
    const thief = await bed.addInstance(id, { isBare: true })
    const elsewhere = { VolumeId: own('events'), InstanceId: thief, Device: '/dev/sdk' }

    await whileWriting(async () => {
      await terminate(id)
      await bed.call('ec2', 'DeleteVolume', { VolumeId: own('main') })
      await bed.call('ec2', 'AttachVolume', elsewhere)
      await says(thief)
      await terminate(thief)
      await works()
    })

    const after = ids(await volumes())
    expect(after).toHaveLength(6)
    expect(ids(before).filter((one) => !after.includes(one))).toEqual([own('main')])
  })

  soak('S3 fails for two minutes: the API works, and a dead master returns afterwards', async () => {
    await whileWriting(
      async () => {
        await terminate(masterIn('c').id)
        await sleep(15_000)
        await throughout(105_000, async () => expect(await readyNodes()).toContain(masterIn('a').id))
      },
      ({ service }) => (service === 's3' ? { status: 503, code: 'ServiceUnavailable' } : undefined),
    )

    await works()
  })

  soak('EC2 throttles and its lists lack machines and volumes: nothing healthy is replaced', async () => {
    const before = ids(await volumes())
    const spared = (await nodes(target)).filter(({ metadata }) => metadata.name !== masterIn('a').id)
    let count = 0
    const fault: Fault = ({ service, action, body, from }) => {
      if (service !== 'ec2') return undefined
      if (count++ % 2 === 0) return { status: 503, code: 'RequestLimitExceeded' }
      if (!body.includes('Filter.1')) return undefined
      // The caller finds only itself, and none of its volumes.
      if (action === 'DescribeInstances')
        return { body: `${body}&Filter.2.Name=private-ip-address&Filter.2.Value.1=${from}` }
      return { body: `${body}&Filter.3.Name=status&Filter.3.Value.1=error` }
    }

    await whileWriting(async () => {
      await terminate(masterIn('a').id)
      await sleep(50_000)
    }, fault)

    await works()
    expect(ids(await volumes())).toEqual(before)
    const uids = (await nodes(target)).map(({ metadata }) => metadata.uid)
    expect(uids).toEqual(expect.arrayContaining(spared.map(({ metadata }) => metadata.uid)))
  })

  soak('two instances race for one seat, and one gets both volumes', async () => {
    const before = ids(await volumes())
    const { id } = masterIn('b')

    await whileWriting(async () => {
      const rival = await bed.addInstance(id, { isBare: false })
      await terminate(id)
      await eventually('one of them has the volumes', 90_000, async () => {
        const [main, events] = (await volumes()).filter(({ seat }) => seat === 'b')
        expect(defined(main?.attachedTo, 'holder')).toBe(events?.attachedTo)
        await says(`seat b is held by ${main?.attachedTo}`)
      })
      await terminate(rival)
      await works()
    })

    expect(ids(await volumes())).toEqual(before)
  })

  soak('a master restarts a worker whose kubelet has ended', async () => {
    const { id } = defined(
      bed.machines().find(({ role }) => role === 'node'),
      'worker',
    )
    const declare = async (after: string) => {
      const spec = JSON.parse(await holdfast('get', 'ig', 'nodes', '--name', cluster, '-o', 'json'))
      const [group] = [spec].flat()
      const file = join(computer, 'nodes.yaml')
      writeFileSync(file, JSON.stringify({ ...group, spec: { ...group.spec, repair: { after } } }))
      await holdfast('replace', '-f', file)
    }
    const reboots = () => bed.front.calls.filter(({ action }) => action === 'RebootInstances')
    await declare('30s')

    await holdfast('shell', id, 'systemctl', 'stop', 'kubelet')

    await eventually('a reboot', 180_000, async () => expect(reboots()).toHaveLength(1))
    await declare('5m')
    await works()
    expect(reboots().map(({ body }) => new URLSearchParams(body).get('InstanceId.1'))).toEqual([id])
    expect(await readyNodes()).toContain(id)
  })

  soak('a rolling update replaces every machine', async () => {
    const before = ids(bed.machines())

    await whileWriting(() => holdfast('rolling-update', 'cluster', cluster, '--force', '--yes'))

    expect(ids(bed.machines()).filter((id) => !before.includes(id))).toHaveLength(4)
  })

  soak('is rebuilt from the bucket and the volumes alone', async () => {
    const before = ids(await volumes())
    const writer = await startWriter(target)
    await sleep(5_000)
    await holdfast('delete', 'cluster', cluster, '--keep-volumes', '--yes')
    const writes = await writer.stop({ keep: true })
    await eventually('no machine is left', 30_000, async () => expect(bed.machines()).toEqual([]))
    rmSync(computer, { recursive: true })

    await holdfast('update', 'cluster', cluster, '--yes')

    await works()
    nothingLost(await writes.stop(), 20)
    expect(ids(await volumes())).toEqual(before)
  })

  soak('three masters become one and three again, and a worker comes and goes', async () => {
    const scale = async (...counts: [masters: number, workers: number]) => {
      await holdfast('scale', 'cluster', cluster, `--masters=${counts[0]}`, `--workers=${counts[1]}`, '--yes')
      expect([masters().length, bed.machines().length - masters().length]).toEqual(counts)
    }

    await whileWriting(async () => {
      await scale(1, 2)
      await scale(3, 1)
    })
  })

  soak('is deleted with its volumes', async () => {
    const [volume = ''] = ids(await volumes())

    await holdfast('delete', 'cluster', cluster, '--yes')

    await eventually('no machine is left', 30_000, async () => expect(bed.machines()).toEqual([]))
    await expect(bed.call('ec2', 'DescribeVolumes', { 'VolumeId.1': volume })).rejects.toThrow(volume)
  })
})
