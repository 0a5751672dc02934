import { ports } from '../../../base/constants.ts'
import { error, type Problem } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { masterManifests } from '../../../core/plan/host-node.ts'
import {
  apiPortIn,
  containersOf,
  flagsOf,
  isAddressFlag,
  parsePod,
} from '../../../kube/kubeadm/static-pod.ts'
import type { FilesOn } from '../manifests/needed-files.ts'
import type { ObservedCluster } from '../observe/observe.ts'

const loopbackUrl = '(localhost|127\\.0\\.0\\.1):([0-9]+)'

/**
 * A control plane may call a service on localhost, such as a webhook in another static pod. New masters need it too,
 * unless it is a sidecar in a control plane pod. Changes nothing.
 * @param model with the files that its control plane reads
 */
export async function localServiceProblems(
  { facts }: Pick<ObservedCluster, 'facts'>,
  model: FilesOn & { host: Host },
  joining: readonly string[],
): Promise<Problem[]> {
  const { pods = {}, ports: listening = [] } = facts.get(model.name) ?? {}
  const containers = masterManifests.map((component) => containersOf(parsePod(pods[component] ?? '')))
  const files = [...model.files].flatMap(([path, { kind }]) => (kind === 'file' ? [path] : []))
  const search = ['sh', '-c', 'grep -IhoE "$@" /dev/null || :', 'sh', loopbackUrl, ...files] as const
  const values = containers.flat().flatMap((one) => flagsOf(one).filter((flag) => !isAddressFlag(flag)))
  const text = [(await model.host.run(search)).stdout, ...values.map(({ value }) => value)].join('\n')
  const called = new Set([...text.matchAll(new RegExp(loopbackUrl, 'g'))].map(([, , port]) => Number(port)))
  // Sidecars need not declare their ports, so any of these may be theirs.
  const severity = containers.some((some) => some.length > 1) ? 'warning' : 'error'
  const own = [apiPortIn(pods), ports.etcd.main.client]
  return [...called]
    .filter((port) => listening.includes(port) && !own.includes(port))
    .flatMap((port) =>
      joining
        .filter((name) => !facts.get(name)?.ports.includes(port))
        .map((name) => ({
          ...error(
            `nodes.${name}`,
            `the control plane on ${model.name} calls a local service on port ${port}, but nothing listens on that port on ${name}`,
            `Start that service on ${name}. To identify it, run \`ss -ltnp\` on ${model.name}.`,
          ),
          severity,
        })),
    )
}
