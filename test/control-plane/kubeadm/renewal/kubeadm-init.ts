import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { certificatesIn, firstCertificate, issueCertificate } from '../../../../src/state/pki/certificates.ts'
import { authoritiesIn, renderKubeconfig } from '../../../../src/state/pki/kubeconfig.ts'

/**
 * `kubeadm init phase certs all` and `kubeadm init phase kubeconfig NAME`, for the servers in master.ts. A new kubeconfig
 * trusts only the first CA in ca.crt. Like kubeadm 1.29, it rejects an existing one that trusts more.
 */
const [phase, name] = process.argv.slice(4)
const at = (file: string) => `/etc/kubernetes/${file}`
const read = (file: string) => readFileSync(at(file), 'utf8')
const ca = { certPem: firstCertificate(read('pki/ca.crt')), keyPem: read('pki/ca.key') }

if (phase === 'certs') {
  const served = { commonName: 'apiserver', ipAddresses: ['127.0.0.1'], usages: 'server' } as const
  const { certPem, keyPem } = await issueCertificate(ca, served)
  writeFileSync(at('pki/apiserver.crt'), certPem)
  writeFileSync(at('pki/apiserver.key'), keyPem)
} else {
  const all = ['admin', 'super-admin', 'kubelet', 'controller-manager', 'scheduler']
  for (const user of name === 'all' ? all : [name]) {
    const file = `${user}.conf`
    if (existsSync(at(file))) {
      if (certificatesIn(authoritiesIn(read(file))).length > 1) throw new Error(`${file} has the wrong CA`)
      continue
    }
    const server = `https://127.0.0.1:${/admin|kubelet/.test(user) ? 8443 : 6443}`
    const pair = await issueCertificate(ca, { commonName: user, usages: 'client' })
    const entry = { cluster: 'main', context: 'own', user, server, caPem: ca.certPem }
    writeFileSync(at(file), renderKubeconfig({ ...entry, ...pair }))
  }
}
