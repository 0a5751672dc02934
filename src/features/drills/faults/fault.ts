/** A fault that a small program maintains on one machine; see `main.ts`. */
export type MachineFault =
  | { kind: 'kill' | 'hang'; component: Component }
  /** Stops the processes of Kubernetes, its pods and Holdfast. The kernel and SSH keep running. */
  | ({ kind: 'hang-machine' } & Silencing)
  /** Kills etcd on an existing host, and sets its data aside. Only healing ends this fault. */
  | { kind: 'lose-data' }
  | DropPackets
  /** Holdfast's volumes hold nothing but etcd's data. */
  | { kind: 'fill-disk'; isOnVolume: boolean }
  | { kind: 'slow-disk'; writesPerSecond: number }
  | { kind: 'expire-certificate' }
  /** `folder` has the socket that leads to the state store. */
  | { kind: 'hide-store'; folder: string }

export type Component = 'etcd' | 'kube-apiserver'

export interface DropPackets extends Silencing {
  kind: 'drop-packets'
  /** The addresses at the other end. */
  peers: { only: readonly string[] } | { except: readonly string[] }
  direction: 'both' | 'incoming'
  /** Default: all. */
  percent?: number
  largerThanBytes?: number
}

interface Silencing {
  /**
   * A unit to stop during the fault, if it runs. keepalived would otherwise keep its address, or take it from its holder
   * with announcements that bypass the rules for packets.
   */
  silences?: string
}

/** What the program is asked to do. */
export interface FaultOrder {
  fault: MachineFault
  /** The fault ends by itself after this time. */
  forMs: number
}

export const faultFiles = {
  program: '/run/holdfast-drill.cjs',
  /** It survives a reboot, as a replaced certificate does. */
  folder: '/var/lib/holdfast/drill',
} as const

export const faultUnit = 'holdfast-drill.service'
