import { type Format, jsonFormat } from '../../../base/format.ts'
import { boolean, listOf, mapOf, number, object, oneOf, optional, string } from '../../../base/shape.ts'

/** A file or directory to copy to another host. */
export interface CarriedFile {
  path: string
  mode: number
  uid: number
  gid: number
  /** Undefined for a directory. */
  base64?: string | undefined
  /** An empty file or directory for a volume. What a component writes there, such as an audit log, is never removed. */
  isBlank?: boolean | undefined
}

/** What Holdfast has set up on a master: nothing, etcd's guard, or also its own route to the API. */
export type Management = 'none' | 'guarded' | 'routed'

/** What a backup needs to rebuild a master. Backups from before 0.4.0 lack the optional fields. */
export interface MasterFiles {
  name: string
  address: string
  networks: string[]
  /** Its manifests. */
  pods: Record<string, string>
  /** The SANs in its apiserver certificate. */
  certificateNames: string[]
  /** The cluster's keys, and everything else that the control plane reads. */
  files: CarriedFile[]
  interfaces?: { device: string; network: string }[] | undefined
  management?: Management | undefined
  /** The server in its admin.conf. */
  server?: string | undefined
  /** What its /etc/hosts says about that server's name. */
  serverAddress?: string | undefined
  /** The CAs that its kubeconfigs trust besides the cluster's, as PEM. */
  otherCas?: string | undefined
  /** Its KubeletConfiguration. */
  kubelet?: string | undefined
  /** Its kubeadm-flags.env. */
  kubeletFlags?: string | undefined
  /** Its kubelet's other files, its other static pods with their settings, and its CNI configuration. */
  hostFiles?: CarriedFile[] | undefined
  /** Its revision of the cluster spec. */
  revision?: string | undefined
  /** Its own certificates and kubeconfigs, if it lacks a CA key that could issue them again. */
  issued?: CarriedFile[] | undefined
  /** The unit, settings and certificates of an etcd service on the same host. `restore` does not use them. */
  etcdService?: CarriedFile[] | undefined
}

export const cniFolder = '/etc/cni/net.d'

const carriedFiles = listOf(
  object<CarriedFile>({
    path: string,
    mode: number,
    uid: number,
    gid: number,
    base64: optional(string),
    isBlank: optional(boolean),
  }),
)

export const masterFilesFormat: Format<MasterFiles> = jsonFormat(
  object<MasterFiles>({
    name: string,
    address: string,
    networks: listOf(string),
    pods: mapOf(string),
    certificateNames: listOf(string),
    files: carriedFiles,
    interfaces: optional(listOf(object({ device: string, network: string }))),
    management: optional(oneOf('none', 'guarded', 'routed')),
    server: optional(string),
    serverAddress: optional(string),
    otherCas: optional(string),
    kubelet: optional(string),
    kubeletFlags: optional(string),
    hostFiles: optional(carriedFiles),
    revision: optional(string),
    issued: optional(carriedFiles),
    etcdService: optional(carriedFiles),
  }),
)

export const textOfFile = ({ base64 = '' }: CarriedFile): string => Buffer.from(base64, 'base64').toString()

/** Undefined if the backup does not have this file. */
export function textIn({ files }: MasterFiles, path: string | undefined): string | undefined {
  const file = files.find((one) => one.path === path)
  return file && textOfFile(file)
}
