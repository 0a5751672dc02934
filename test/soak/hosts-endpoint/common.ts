import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect } from 'vitest'
import { kubectl, sh } from '../../e2e/support/administrator.ts'
import type { Target } from '../../e2e/support/client.ts'
import type { hostBed } from '../../e2e/support/host-bed.ts'
import type { TestHost } from '../../e2e/support/ssh-hosts.ts'
import { startWriter } from '../../e2e/support/writer.ts'

type Bed = ReturnType<typeof hostBed>

export const addSpare = ['host', 'convert', 'shop', '--spares=host-d']
export const validate = ['validate', 'cluster', 'shop', '--quick', '--wait=3m']

export async function changeSpec(bed: Bed, fields: object): Promise<void> {
  const [{ cluster }] = JSON.parse(await bed.run(['get', 'cluster', 'shop', '--output=json']))
  const file = join(bed.computer, 'shop.yaml')
  await writeFile(file, JSON.stringify({ ...cluster, spec: { ...cluster.spec, ...fields } }))
  await bed.run(['replace', '-f', file])
}

export async function adopt(bed: Bed, address: string): Promise<void> {
  console.log(await bed.run(bed.adoption().with(2, `admin@${address}`)))
  await changeSpec(bed, { repair: { after: '30s', boot: '30s' } })
}

const ofNode = `
pgrep -x kubelet; pgrep -x kube-proxy
cat /etc/hosts /etc/kubernetes/kubelet.conf
systemctl is-active holdfast-balancer || :
nft list table ip holdfast-api 2>/dev/null || :`

/** Everything about how nodes and clients reach the API, and the processes that must not restart. */
export const routesOf = (masters: readonly TestHost[], workers: readonly TestHost[]) =>
  Promise.all([
    ...[...masters, ...workers].map((one) => sh(one, ofNode)),
    ...masters.map((one) => sh(one, 'cd /etc/kubernetes; sha256sum admin.conf pki/apiserver.crt')),
    kubectl(masters[0], 'get', 'configmaps', '--all-namespaces', '--output=yaml').then((text) =>
      text.match(/(server|controlPlaneEndpoint): .*/g),
    ),
  ])

/** How long requests fail is up to the administrator's load balancer, so it is only printed. */
export async function losingNoWrites(target: Target, action: () => Promise<unknown>): Promise<void> {
  const writer = await startWriter(target, 10_000)
  await action()
  const { lost, sent, failed, longestGapMs } = await writer.stop()
  console.log(expect.getState().currentTestName, { sent, failed, longestGapMs })
  expect(lost).toEqual([])
}
