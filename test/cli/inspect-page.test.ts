import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'
import { expectUsable, useBrowser } from '../features/web/browser.ts'
import { testCli } from './support.ts'

const openTab = useBrowser()
const conditions = [{ type: 'Ready', status: 'True', lastHeartbeatTime: '2026-12-01T00:00:00Z' }]
const node = (name: string, zone: string) => ({
  metadata: { name, labels: { 'topology.kubernetes.io/zone': zone } },
  status: { conditions, allocatable: { cpu: '4' }, nodeInfo: { kubeletVersion: 'v1.36.1-eks-1' } },
})
const workers = (length: number) =>
  Array.from({ length }, (_, index) => node(`worker-${index}`, 'abc'[index % 3]))
const pods = (namespace: string, name: string, kind: string, ...nodes: string[]) =>
  nodes.map((nodeName) => ({
    metadata: {
      namespace,
      name: `${name}-${nodeName}`,
      labels: { 'k8s-app': name },
      ownerReferences: [{ apiVersion: 'apps/v1', kind, name, controller: true }],
    },
    spec: {
      nodeName,
      containers: [{ name }],
      tolerations: [{ operator: 'Exists', effect: 'NoExecute', tolerationSeconds: 300 }],
    },
    status: { conditions, phase: 'Running' },
  }))
const dns = pods('kube-system', 'kube-dns', 'ReplicaSet', 'worker-0', 'worker-1')
const shop = [
  ...workers(6),
  ...pods('kube-system', 'kube-dns', 'ReplicaSet', 'worker-2', 'worker-5'),
  ...pods('shop', 'cart', 'ReplicaSet', 'worker-0', 'worker-3'),
  ...pods('shop', 'web', 'ReplicaSet', 'worker-0', 'worker-1'),
  ...pods('shop', 'db', 'StatefulSet', 'worker-0'),
  ...pods('edge', 'ingress', 'ReplicaSet', 'worker-1'),
  {
    kind: 'Service',
    metadata: { namespace: 'edge', name: 'ingress' },
    spec: { type: 'LoadBalancer', selector: { 'k8s-app': 'ingress' } },
  },
]

async function open(objects: object[], options = {}) {
  const cli = testCli()
  onTestFinished(() => cli.remove())
  writeFileSync(join(cli.cwd, 'shop.json'), JSON.stringify(objects))
  await cli.run(['inspect', '--from', 'shop.json', '--assume-complete', '--html', 'report.html'], {
    uid: 1000,
  })
  const page = await openTab(pathToFileURL(join(cli.cwd, 'report.html')).href, options)
  return { page, effects: async () => (await page.locator('#effects').allInnerTexts()).join() }
}

test('begins with three things to do, and each red box has a reason', async () => {
  const { page } = await open(shop)

  expect(await page.locator('main > :nth-child(2) h3').allInnerTexts()).toEqual(
    ['DNS', 'edge/ingress', 'shop/db'].map((name) => expect.stringContaining(name)),
  )
  expect(await page.locator('.verdicts .no, .zone.no > label, .node.no').allInnerTexts()).toEqual(
    ['DNS', 'edge/ingress', 'shop/db', 'shop/db', 'DNS'].map((name) => expect.stringContaining(name)),
  )
  await page.getByRole('radio', { name: /^Zone a/ }).check()
  await expectUsable(page, 'inspection')
})

test('the keyboard selects a zone or node, without scripts', async () => {
  const { page, effects } = await open(shop, { javaScriptEnabled: false })
  expect(await effects()).not.toContain('shop/')

  for (const key of ['Tab', 'Tab', 'Tab', 'Tab', 'Space']) await page.keyboard.press(key)
  expect((await effects()).match(/zone a|shop\/\w+/g)).toEqual(['zone a', 'shop/db', 'shop/cart'])

  await page.keyboard.press('ArrowDown')
  expect((await effects()).match(/shop\/\w+/g)).toEqual(['shop/db'])
})

test("the cluster's strings stay text, on a phone in dark mode", async () => {
  const text = '"></style><img src=x>`<script>alert(1)</script>`'
  const objects = [...shop, node(text, text), ...pods(text, text, 'StatefulSet', text)]
  const { page, effects } = await open(objects, {
    viewport: { width: 375, height: 700 },
    colorScheme: 'dark',
  })

  await page.getByRole('radio').nth(1).check()

  expect(await effects()).toContain(`${text}/${text}`)
  expect(await page.locator('img, script, link, [href]:not([href^="#"])').count()).toBe(0)
  await expectUsable(page, 'inspection-phone')
})

test('with 500 nodes, the page stays short and every node leads to its fix', async () => {
  const nodes = workers(500)
  const applications = nodes.flatMap(({ metadata: { name } }) =>
    pods('shop', `on-${name}`, 'ReplicaSet', name),
  )
  const { page } = await open([...nodes, ...dns, ...applications])
  expect(await page.evaluate('document.body.scrollHeight')).toBeLessThan(3_500)

  await page.locator('.zone summary').first().click()
  await page.locator('.node', { hasText: 'worker-498' }).click()
  await page.locator('#effects a:visible').click()

  await expect
    .poll(() => page.locator('article:has(:target)').allInnerTexts())
    .toEqual([expect.stringMatching(/on-worker-498.*Fix:/s)])
})
