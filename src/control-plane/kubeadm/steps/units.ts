import type { Host } from '../../../base/exec/host.ts'
import { unitFile } from '../paths.ts'

const script = `
set -e
for unit in $1; do [ ! -f "${unitFile('$unit')}" ] || { systemctl disable --now --quiet "$unit"; rm "${unitFile('$unit')}"; }; done
for unit in $2; do systemctl stop "$unit" 2>/dev/null || :; done
shift 2
rm -rf -- "$@"
systemctl daemon-reload`

/** Stops some of Holdfast's own units, and removes others with their files. What does not exist is skipped. */
export async function removeUnits(
  host: Host,
  { remove = [], stop = [], files = [] }: Partial<Record<'remove' | 'stop' | 'files', readonly string[]>>,
): Promise<void> {
  await host.run(['sh', '-c', script, 'sh', remove.join(' '), stop.join(' '), ...files])
}
