/** What the tests use of this host besides what Holdfast itself needs. Runs after `holdfast assets fetch`. */
import { readFile } from 'node:fs/promises'
import { fetchAssets } from '../src/assets/fetch.ts'
import { hasApt, installMissing } from '../src/assets/host-packages.ts'
import { kubernetes } from '../src/base/constants.ts'
import type { Report } from '../src/base/events.ts'
import { resolveHome } from '../src/base/system/home.ts'
import { parseOsRelease } from '../src/clouds/local/preflight/preflight.ts'
import { whyNoMoto } from '../test/aws-emulator/moto.ts'
import { findBrowser } from '../test/features/web/find-browser.ts'
import { missingImages } from './test-images.ts'

const wanted = [
  { tool: 'age', package: 'age', reason: 'opens backups without Holdfast' },
  { tool: 'zstd', package: 'zstd', reason: 'opens backups without Holdfast' },
  { tool: 'jq', package: 'jq', reason: 'is in the commands that open a backup' },
  { tool: 'iptables', package: 'iptables', reason: 'stands for a host whose rules drop bridged packets' },
  { tool: 'xz', package: 'xz-utils', reason: 'packs a stand-in for Debian’s archive' },
]

// Without these two, some tests are skipped.
if (process.getuid?.() === 0 && (await hasApt())) {
  // Ubuntu's package installs a snap, which fails where snapd does not run.
  const isDebian = parseOsRelease(await readFile('/etc/os-release', 'utf8')).id === 'debian'
  if (isDebian && !findBrowser())
    wanted.push({ tool: 'chromium', package: 'chromium', reason: 'shows the page' })
  // The package has no program of its own.
  const tool = '/var/lib/dpkg/info/python3-venv.list'
  if (whyNoMoto()) wanted.push({ tool, package: 'python3-venv', reason: 'installs the AWS emulator' })
}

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
if (!findBrowser()) console.log('The tests of the page will be skipped: install Chrome or Chromium.')
const noMoto = whyNoMoto()
if (noMoto) console.log(`The tests against the AWS emulator will be skipped: ${noMoto}.`)

const { cache } = resolveHome(process.env)

// The tests upgrade a cluster, so they need both versions.
for (const kubernetesVersion of process.env.HOLDFAST_TEST_E2E === '0' ? [] : kubernetes.supportedVersions) {
  if ((await missingImages(kubernetesVersion, cache)).length === 0) continue
  await fetchAssets({ kubernetesVersion, cache, report, canPull: false })
  const missing = await missingImages(kubernetesVersion, cache)
  if (missing.length > 0) {
    console.error(`The tests on machines need these assets: ${missing.join(', ')}. See above.`)
    process.exit(1)
  }
}
