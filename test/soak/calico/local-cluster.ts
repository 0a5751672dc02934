import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect } from 'vitest'
import { targetOf } from '../../e2e/support/client.ts'
import { askJson, holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { kubectl } from '../../e2e/support/kubectl.ts'
import { inventory, tryInside } from '../../e2e/support/machines.ts'
import { base, clusterName } from '../../e2e/support/place.ts'
import { loadProbe } from '../../e2e/support/probe.ts'
import { declarationText } from '../../operations/charts/support.ts'
import { helmBinary } from '../charts/support.ts'
import {
  calicoCharts,
  calicoImages,
  deployLastingPods,
  expectNetwork,
  minutes,
  printCalicoAfterFailures,
  type Site,
  untilCalicoIsAvailable,
} from './support.ts'

const site: Site = {
  target: () => targetOf(clusterName),
  kubectl: (...words) => kubectl(words).then(({ stdout, stderr }) => stdout + stderr),
  async onEachMachine(script) {
    const { machines } = await inventory()
    return Promise.all(machines.map(async (one) => `== ${one.id}\n${(await tryInside(one, script)).stdout}`))
  },
}

export async function expectHealthy(stage: string): Promise<void> {
  const ids = (await inventory()).machines.map(({ id }) => id)
  await expectNetwork(site, stage, ids)
  await untilCalicoIsAvailable(site)
  await mustRun(['validate', 'cluster', clusterName, '--quick', '--wait=4m'], 5 * minutes)
}

/**
 * A master and a worker with the preset. Calico runs only one Typha for two nodes, so every disruption of it shows.
 * @returns a function that creates and checks the cluster. A test calls it, because a failed hook would print no logs.
 */
export function localCalico(): (kubernetesVersion: string) => Promise<void> {
  printCalicoAfterFailures(site)
  afterAll(() => holdfast(['delete', 'cluster', clusterName, '--yes', '--delete-data']))
  return async (kubernetesVersion) => {
    await helmBinary()
    const file = join(base, 'calico.yaml')
    const spec = {
      ...{ kubernetesVersion, egress: 'none', podSecurity: 'baseline' },
      ...{ networking: { kind: 'calico' }, charts: calicoCharts() },
    }
    writeFileSync(file, declarationText(spec, { workers: { size: 1 } }, clusterName))

    await mustRun(['create', '-f', file])
    await mustRun(['update', 'cluster', clusterName, '--yes'], 10 * minutes)
    await mustRun(['load', 'image', calicoImages(), '--name', clusterName], 10 * minutes)
    await loadProbe()
    await mustRun(['up', clusterName, '--wait=8m'], 10 * minutes)

    expect(await askJson(['update', 'cluster', clusterName])).toMatchObject({ steps: [] })
    await deployLastingPods(site)
    await expectHealthy('at-first')
  }
}
