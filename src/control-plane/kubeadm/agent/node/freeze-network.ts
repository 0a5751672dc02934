import { readFile } from 'node:fs/promises'
import { command } from '../../../../agent/command.ts'
import { writeDurably } from '../../../../agent/files.ts'
import { networkOf, trimNode } from '../../../../agent/node/node-watch.ts'
import { ownApi } from '../../../../agent/node/own-api.ts'
import { ownNetwork } from '../../../../agent/node/own-network.ts'
import type { Node } from '../../../../kube/api/objects.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { bridgeFilterModule, podNetworkSettings, renderMasquerade } from '../../../../kube/network/cni.ts'
import { desiredRoutes, type NodeNetwork, podNetworkCommands } from '../../../../kube/network/pod-network.ts'
import { sourceTable } from '../../../../kube/network/policies/sources.ts'
import { policyTable } from '../../../../kube/network/policies/table.ts'
import { isPlugin } from '../../../../spec/networking.ts'
import { frozenNetwork, unitFile } from '../../host/paths.ts'
import { clusterIn } from '../../host/settings.ts'
import { ownSettings } from '../files.ts'

const unit = `[Unit]
Description=Network for pods
After=network-online.target
Wants=network-online.target
Before=kubelet.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh ${frozenNetwork.script}

[Install]
WantedBy=multi-user.target
`

/**
 * Writes a boot script that connects this node's pods to those of the current nodes. Policy rules are removed, because
 * they would become stale.
 */
export async function freezePodNetwork(): Promise<void> {
  const settings = await ownSettings()
  const { kind, podCidr, serviceCidr } = clusterIn(settings).spec.networking
  const nodes: NodeNetwork[] = []
  const api = await ownApi(inKubernetes('kubelet.conf'))()
  await api
    .each<Node>('/api/v1/nodes', (node) => nodes.push(networkOf(trimNode(node))))
    .finally(() => api.close())
  const own = nodes.find(({ name }) => name === settings.node)
  if (!own || isPlugin(kind)) return
  const { device } = ownNetwork(settings.address)
  const uplink = { name: device, mtu: Number(await readFile(`/sys/class/net/${device}/mtu`, 'utf8')) }
  const nothing = { devices: [], routes: [], neighbours: [], forwarding: [] }
  const { ip, bridge } = podNetworkCommands(nothing, desiredRoutes(kind, own, nodes), uplink)
  const script = `# Written by Holdfast.
modprobe ${bridgeFilterModule}
echo 1 | tee ${podNetworkSettings.join(' ')} >/dev/null
ip -force -batch - 2>/dev/null <<'END'
${[...ip, `route replace ${serviceCidr} dev ${device}`].join('\n')}
END
bridge -force -batch - <<'END'
${bridge.join('\n')}
END
nft -f - <<'END'
${renderMasquerade(podCidr)}END
exit 0
`
  await writeDurably(frozenNetwork.script, script)
  await writeDurably(unitFile(frozenNetwork.unit), unit, 0o644)
  await command('systemctl', ['enable', '--quiet', frozenNetwork.unit])
  for (const table of [policyTable, sourceTable])
    await command('nft', [`delete table ${table}`]).catch(() => {})
}
