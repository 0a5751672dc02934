import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { execa } from 'execa'
import { expect, test } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { askJson, holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { base, clusterName, kubeconfigFile } from '../../e2e/support/place.ts'
import { probeImage } from '../../e2e/support/probe.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { writeChart } from '../../operations/charts/support.ts'
import { helmBinary } from './support.ts'

const deployment = `apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
        - {name: web, image: "{{ .Values.image }}", imagePullPolicy: Never}
`

async function update(charts: object[] | undefined): Promise<string[]> {
  const [cluster] = parseAllDocuments(await mustRun(['get', 'cluster', clusterName, '-o', 'yaml']))
  const document = cluster?.toJS()
  const file = join(base, 'charts.yaml')
  writeFileSync(file, JSON.stringify({ ...document, spec: { ...document.spec, charts } }))
  await mustRun(['replace', '-f', file])
  const { steps } = await askJson<{ steps: { action: string }[] }>([
    'update',
    'cluster',
    clusterName,
    '--yes',
  ])
  return steps.map(({ action }) => action)
}

test('a chart is installed, validated, upgraded and removed', async () => {
  const binary = await helmBinary()
  await sharedCluster()
  const list = [
    'list',
    '-A',
    '-q',
    '--kubeconfig',
    kubeconfigFile,
    '--kube-context',
    `holdfast-${clusterName}`,
  ]
  const listed = async () => (await execa(binary, list, { env: { HOME: base } })).stdout
  const chart = {
    name: 'web',
    namespace: 'web',
    folder: writeChart(join(base, 'web'), { 'web.yaml': deployment }),
  }

  expect(await update([{ ...chart, values: { image: 'holdfast.dev/missing:1' } }])).toEqual(['install-chart'])
  expect(await listed()).toBe('web')
  const { code, out } = await holdfast(['validate', 'cluster', clusterName, '--quick'])
  expect([code, out]).toEqual([3, expect.stringContaining('Deployment web')])

  expect(await update([{ ...chart, values: { image: probeImage } }])).toEqual(['upgrade-chart'])
  await mustBeWell()

  expect(await update(undefined)).toEqual(['remove-chart'])
  expect(await listed()).toBe('')
})
