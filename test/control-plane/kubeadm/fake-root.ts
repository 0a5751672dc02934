import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import type { Host } from '../../../src/base/exec/host.ts'
import { localHost } from '../../../src/base/exec/local.ts'
import { masterManifests } from '../../../src/core/plan/host-node.ts'
import { certificateFiles } from '../../../src/kube/kubeadm/paths.ts'
import { createAuthority, issueCertificate } from '../../../src/state/pki/certificates.ts'

/** A program on the fake host, which takes the place of the real one. */
export const program = (name: string, script: string) => ({
  [`/usr/local/sbin/${name}`]: `#!/bin/sh\n${script}\n`,
})

/** For a new mount namespace. Takes the result of `writeRoot` as its first argument. */
export const bindRoot = `
root=$1; shift
cp -a /etc/alternatives "$root/etc/"
for folder in /etc /run /var/lib /opt /usr/local/sbin /usr/local/bin; do
  mkdir -p "$root$folder"; mount -n --bind "$root$folder" $folder
done`

const enter = `${bindRoot}
ip link set lo up; ip address add 10.0.0.1/24 dev lo; ip route add 10.9.0.0/16 dev lo`

export function writeRoot(files: Record<string, string>): string {
  const root = mkdtempSync(join(tmpdir(), 'root-'))
  const all = {
    '/etc/hosts': '127.0.0.1 localhost\n10.0.0.9 api.shop\n',
    '/etc/nsswitch.conf': 'hosts: files\n',
    ...program(
      'systemctl',
      'case "$*" in *MainPID*) echo 0 ;; *) shift 3; for unit; do echo inactive; done ;; esac',
    ),
    ...files,
  }
  for (const [path, text] of Object.entries(all)) {
    mkdirSync(dirname(root + path), { recursive: true })
    writeFileSync(root + path, text, { mode: 0o755 })
  }
  return root
}

/**
 * A host with only these files in /etc, /run, /var/lib, /opt and /usr/local, and a network of its own. Needs root.
 * @param setup a script that runs there before each command
 */
export function fakeRoot(files: Record<string, string>, setup = ''): Host {
  const root = writeRoot(files)
  const local = localHost('a')
  const script = `${enter}\n${setup}\nexec "$@"`
  return {
    ...local,
    run: (command, options) =>
      local.run(['unshare', '--mount', '--net', 'sh', '-ec', script, 'sh', root, ...command], options),
  }
}

export async function nodeFiles(role: 'master' | 'worker'): Promise<Record<string, string>> {
  const authority = await createAuthority('kubernetes')
  const { certPem, keyPem } = await issueCertificate(authority, {
    commonName: 'system:node:a',
    usages: 'client',
  })
  const kubeconfig = '    server: https://api.shop:6443\n'
  const withKey = `${kubeconfig}    client-certificate-data: ${btoa(certPem)}\n    client-key-data: secret-key\n`
  const ofMaster = [
    ...certificateFiles.map((file) => [file, file.endsWith('.conf') ? withKey : certPem]),
    ...masterManifests.map((name) => [
      `manifests/${name}.yaml`,
      JSON.stringify({ spec: { containers: [{ name, image: `${name}:v1.36.1`, command: [name] }] } }),
    ]),
  ]
  return {
    ...Object.fromEntries(
      role === 'master' ? ofMaster.map(([file, text]) => [`/etc/kubernetes/${file}`, text]) : [],
    ),
    '/etc/kubernetes/kubelet.conf': kubeconfig,
    '/etc/kubernetes/pki/ca.crt': authority.certPem,
    '/var/lib/kubelet/pki/kubelet-client-current.pem': `${certPem}\n${keyPem}`,
    '/var/lib/kubelet/config.yaml': 'kind: KubeletConfiguration\nstaticPodPath: /etc/kubernetes/manifests\n',
    '/etc/cni/net.d/10-flannel.conflist': '{}',
    '/etc/fstab': '/dev/a / ext4 defaults\n',
    ...program('kubelet', 'echo Kubernetes v1.36.1'),
    ...program('kubeadm', '[ "$1" = version ] && echo v1.36.1'),
  }
}
