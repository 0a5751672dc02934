import { existsSync } from 'node:fs'
import { recreatedPart } from '../../state/store/heartbeats.ts'
import type { AgentContext } from '../context.ts'
import { writeDurably } from '../files.ts'
import type { OwnNode } from './registration.ts'

/** A reboot removes it. */
const recreatedFile = '/run/holdfast/node-recreated'

/**
 * A pod network may free a deleted Node's address ranges while its pods still use them. So once the Node has to be
 * registered again, this reports it until the machine reboots.
 * @param remedy a command that restarts all pods of the machine
 * @action register-node
 */
export function reportingRecreation(
  { reportWaiting }: Pick<AgentContext, 'reportWaiting'>,
  node: OwnNode,
  remedy: string,
  file = recreatedFile,
): OwnNode {
  const warning = `its Node was recreated, so the pod network may give its pods' addresses to others. Run \`${remedy}\``
  let wasSeen = false
  return {
    ...node,
    async exists() {
      reportWaiting(recreatedPart, existsSync(file) ? warning : undefined)
      const exists = await node.exists()
      wasSeen ||= exists === true
      return exists
    },
    async prepare() {
      const isDue = await node.prepare()
      // A full /run must not keep the Node from returning.
      if (isDue && wasSeen) await writeDurably(file, '').catch(() => {})
      return isDue
    },
  }
}
