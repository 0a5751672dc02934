import { messageOf, type Problem } from '../../common/errors.ts'
import type { ClusterSpec, HostSpec } from '../../spec/types.ts'
import type { Access } from './access.ts'
import { connectionProblems, waysFrom } from './connectivity.ts'
import { type Examination, examineHost, hostProblems } from './examine.ts'
import { readHostFacts } from './host-facts.ts'

/** Everything that is wrong with the hosts of a cluster, or of one that does not exist yet. Changes nothing there. */
export async function examineHosts(
  { hostOf }: Pick<Access, 'hostOf'>,
  { spec }: ClusterSpec,
): Promise<Problem[]> {
  const { hosts = [], networking, api } = spec
  const examined: Examination[] = []
  const problems = await Promise.all(
    hosts.map(async (one): Promise<Problem[]> => {
      const host = hostOf(one.name, one.address)
      try {
        examined.push(await examine(one, host))
        const ways = waysFrom(one, hosts, api.port, networking.kind === 'vxlan')
        return await connectionProblems(one, host, ways)
      } catch (error) {
        return [{ severity: 'error', path: one.name, message: messageOf(error) }]
      }
    }),
  )
  const found = [...hostProblems(examined, spec), ...problems.flat()]
  return hosts.flatMap(({ name }) => found.filter(({ path }) => path === name))
}

/** A master's own components may listen on the ports that they need. */
async function examine({ name, role }: HostSpec, host: ReturnType<Access['hostOf']>): Promise<Examination> {
  const { files, manifests } = await readHostFacts(host)
  const isNew = !files.includes('kubelet.conf')
  const found = await examineHost(host, { name, willBeMaster: role === 'master', isNew })
  return manifests.includes('kube-apiserver') ? { ...found, ports: [] } : found
}
