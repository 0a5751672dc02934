/** What the tests use of this host besides what Holdfast itself needs. */
import { installMissing } from '../src/assets/host-packages.ts'

const wanted = [
  { tool: 'age', package: 'age', reason: 'opens backups without Holdfast' },
  { tool: 'chromium', package: 'chromium', reason: 'shows the page' },
  { tool: 'jq', package: 'jq', reason: 'is in the commands that open a backup' },
  { tool: 'iptables', package: 'iptables', reason: 'stands for a host whose rules drop bridged packets' },
  { tool: 'xz', package: 'xz-utils', reason: 'packs a stand-in for Debian’s archive' },
]

await installMissing({
  report: (event) => {
    if (event.type === 'step-started') console.log(event.title)
    if (event.type === 'warning') console.log(event.message)
  },
  wanted,
})
