import type { Machine } from '../../../src/core/inventory.ts'
import { inside } from '../../e2e/support/machines.ts'

/** Until its next boot, the machine reaches nothing but itself and the local cloud's socket. */
export const cutOff = (machine: Machine): Promise<string> =>
  inside(
    machine,
    `nft 'add table inet cut; add chain inet cut i { type filter hook input priority -10; }; add rule inet cut i iifname != lo drop'`,
  )

/** The component on this port fails its health checks, also after a reboot. */
export function blockPort(machine: Machine, port: number): Promise<string> {
  const rules = `add table inet broken; add chain inet broken i { type filter hook input priority -10; }; add rule inet broken i tcp dport ${port} reject with tcp reset`
  const unit = `[Service]\nType=oneshot\nExecStart=nft -f /etc/broken.nft\n[Install]\nWantedBy=multi-user.target`
  return inside(
    machine,
    `echo '${rules}' >/etc/broken.nft && echo '${unit}' >/etc/systemd/system/broken.service && systemctl enable --now broken`,
  )
}

/** kubelet cannot start after the next boot. */
export const spoilKubelet = (machine: Machine): Promise<string> =>
  inside(
    machine,
    `d=/etc/systemd/system/kubelet.service.d; mkdir -p $d && printf '[Service]\\nExecStartPre=/bin/false\\n' >$d/broken.conf && sync`,
  )
