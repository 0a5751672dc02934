import { agentFiles } from '../../../agent/tasks/protocol.ts'
import type { Host } from '../../../base/exec/host.ts'
import { programsFolder } from './paths.ts'
import { relabeling } from './unpack.ts'

/** Policies label its files as binaries, so that they do not run in systemd's own domain. */
export const wrappedNodeFolder = `${programsFolder}/libexec`

/**
 * V8 aborts if it may not make memory executable, which Debian's policy denies by default, and Red Hat's on request.
 * Labeling Node `unconfined_execmem_exec_t` would not do, because that domain may not use `systemctl`.
 */
const wrapper = `#!/bin/sh
booleans=/sys/fs/selinux/booleans
if grep -qs ^0 $booleans/allow_execmem || grep -qs ^1 $booleans/deny_execmem; then set -- --jitless "$@"; fi
exec ${wrappedNodeFolder}/node "$@"
`

const script = `${relabeling}
set -e
mkdir -p "$2"
[ "$(head -c 2 "$1")" = '#!' ] || ln -f "$1" "$2/node"
relabel -R "$2"`

/** Replaces the agent's Node with a script that starts it in a way that SELinux allows. Idempotent. */
export async function wrapNode(host: Host): Promise<void> {
  await host.run(['sh', '-c', script, 'sh', agentFiles.node, wrappedNodeFolder])
  await host.writeFile(agentFiles.node, wrapper, { mode: 0o755 })
}
