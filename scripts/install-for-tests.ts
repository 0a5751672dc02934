/** What the tests use of this host besides what Holdfast itself needs. Runs after `holdfast assets fetch`. */
import { fetchAssets } from '../src/assets/fetch.ts'
import { installMissing } from '../src/assets/host-packages.ts'
import { listAssets } from '../src/assets/list.ts'
import { kubernetes } from '../src/base/constants.ts'
import type { Report } from '../src/base/events.ts'
import { resolveHome } from '../src/base/system/home.ts'

const wanted = [
  { tool: 'age', package: 'age', reason: 'opens backups without Holdfast' },
  { tool: 'chromium', package: 'chromium', reason: 'shows the page' },
  { tool: 'jq', package: 'jq', reason: 'is in the commands that open a backup' },
  { tool: 'iptables', package: 'iptables', reason: 'stands for a host whose rules drop bridged packets' },
  { tool: 'xz', package: 'xz-utils', reason: 'packs a stand-in for Debian’s archive' },
]

const progressEveryMs = 15_000
let reportedAt = Date.now()
const report: Report = (event) => {
  if (event.type === 'step-started') console.log(event.title)
  if (event.type === 'warning') console.log(event.message)
  if (event.type === 'step-progress' && Date.now() - reportedAt >= progressEveryMs) {
    reportedAt = Date.now()
    console.log(`  ${event.detail}`)
  }
}

await installMissing({ report, wanted })

const { cache } = resolveHome(process.env)

/** Test machines reach no registry, so Go has to build the last two even where everything else was downloaded. */
const missingImages = async (kubernetesVersion: string): Promise<string[]> =>
  (await listAssets({ kubernetesVersion, cache }))
    .filter(({ name, present }) => !present && ['images', 'metrics-server', 'probe'].includes(name))
    .map(({ name }) => name)

// The tests upgrade a cluster, so they need both versions.
for (const kubernetesVersion of process.env.HOLDFAST_TEST_E2E === '0' ? [] : kubernetes.supportedVersions) {
  if ((await missingImages(kubernetesVersion)).length === 0) continue
  await fetchAssets({ kubernetesVersion, cache, report, canPull: false })
  const missing = await missingImages(kubernetesVersion)
  if (missing.length > 0) {
    console.error(`The tests on machines need these assets: ${missing.join(', ')}. See above.`)
    process.exit(1)
  }
}
