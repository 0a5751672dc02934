import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:https'
import { connect } from 'node:net'
import { dirname, join } from 'node:path'
import { stringify } from 'yaml'
import { tasks } from '../../../../src/control-plane/kubeadm/agent/tasks.ts'
import { openClients } from '../../../../src/control-plane/kubeadm/connect/clients.ts'
import { planRenewal } from '../../../../src/control-plane/kubeadm/rescue/renewal.ts'
import { renewCertificates } from '../../../../src/control-plane/kubeadm/steps/masters.ts'
import { issuedCertificates } from '../../../../src/kube/kubeadm/paths.ts'
import {
  certificateInfo,
  certificatesIn,
  createAuthority,
  issueCertificate,
} from '../../../../src/state/pki/certificates.ts'
import { parseKubeconfig } from '../../../../src/state/pki/kubeconfig.ts'
import { redated } from '../../../e2e/support/redate.ts'

/**
 * A master's files on an empty host, with two TLS servers that check client certificates: its apiserver, and an endpoint
 * whose certificate is from a company's CA. admin.conf uses the endpoint.
 */

export { tasks }

const at = (file: string) => (file.startsWith('/') ? file : `/etc/kubernetes/${file}`)
export const read = (file: string): string => readFileSync(at(file), 'utf8')
export function write(file: string, text: string): void {
  mkdirSync(dirname(at(file)), { recursive: true })
  writeFileSync(at(file), text, { mode: 0o700 })
}

export const company = await createAuthority('company')
const pairOf = (file: string) => ({ certPem: read(file), keyPem: read(file.replace(/crt$/, 'key')) })

function writePair(file: string, { certPem, keyPem }): void {
  write(file, certPem)
  write(file.replace(/crt$/, 'key'), keyPem)
}

const cluster = (name: string, server: string, ca: string) => ({
  name,
  cluster: { server, 'certificate-authority-data': btoa(ca) },
})

export const otherCluster = await createAuthority('kubernetes')

async function writeKubeconfig(file: string, commonName: string, server: string, ca: string) {
  const pair = await issueCertificate(pairOf('pki/ca.crt'), { commonName, usages: 'client' })
  const user = { 'client-certificate-data': btoa(pair.certPem), 'client-key-data': btoa(pair.keyPem) }
  const config = {
    ...{ apiVersion: 'v1', kind: 'Config', 'current-context': 'own' },
    clusters: [cluster('other', 'https://127.0.0.1:1', otherCluster.certPem), cluster('main', server, ca)],
    contexts: [{ name: 'own', context: { cluster: 'main', user: 'own' } }],
    users: [{ name: 'own', user }],
  }
  write(file, stringify(config, { lineWidth: 0 }))
}

/** `isPinned`: the endpoint accepts only the key that it has seen first. */
export const endpoint = { isPinned: false, key: '' }

async function serve(port: number, pair: () => { certPem: string; keyPem: string }): Promise<void> {
  const tls = () => ({ cert: pair().certPem, key: pair().keyPem, ca: read('pki/ca.crt') })
  const options = { ...tls(), requestCert: true, rejectUnauthorized: false }
  const server = createServer(options, ({ socket, url }, response) => {
    const key = socket.getPeerCertificate().pubkey?.toString('hex')
    if (port === 8443) endpoint.key ||= key
    const isRefused = port === 8443 && endpoint.isPinned && key !== endpoint.key
    const isAllowed = key ? socket.authorized && !isRefused : url.startsWith('/readyz')
    response.writeHead(isAllowed ? 200 : 401).end('{}')
  })
  server.prependListener('connection', () => server.setSecureContext(tls()))
  await once(server.listen(port, '127.0.0.1'), 'listening')
}

/** @param adminTrusts the CAs in admin.conf, given the cluster's */
export async function createMaster(adminTrusts = (own: string) => company.certPem + own): Promise<void> {
  execFileSync('ip', ['link', 'set', 'lo', 'up'])
  const run = (file: string) => `exec '${process.execPath}' '${join(import.meta.dirname, file)}' "$@"`
  write(
    '/usr/local/sbin/kubeadm',
    `#!/bin/sh\n[ "$1" != init ] || ${run('kubeadm-init.ts')}\n${run('kubeadm.ts')}\n`,
  )
  // No apiserver process listens, so a restart has nothing to wait for.
  write('/usr/local/sbin/ss', '#!/bin/sh\n')
  for (const name of ['ca', 'front-proxy-ca', 'etcd/ca'])
    writePair(`pki/${name}.crt`, await createAuthority(name === 'ca' ? 'kubernetes' : name))
  const served = { dnsNames: ['kubernetes'], ipAddresses: ['127.0.0.1'], usages: 'server' } as const
  const [own, local] = [read('pki/ca.crt'), 'https://127.0.0.1:6443']
  for (const [name, file, authority] of issuedCertificates) {
    const request = { commonName: name, ...(name === 'apiserver' ? served : { usages: 'client' as const }) }
    if (file.endsWith('.crt')) writePair(file, await issueCertificate(pairOf(authority), request))
    else if (file !== 'admin.conf') await writeKubeconfig(file, name, local, own)
    else await writeKubeconfig(file, name, 'https://127.0.0.1:8443', adminTrusts(own))
  }
  await writeKubeconfig('kubelet.conf', 'system:node:a', 'https://127.0.0.1:8443', company.certPem + own)
  const command = ['kube-apiserver', '--advertise-address=10.0.0.1', '--secure-port=6443']
  const containers = [{ name: 'kube-apiserver', image: 'kube-apiserver:v1.37.3', command }]
  write('manifests/kube-apiserver.yaml', stringify({ spec: { containers } }))
  const ofEndpoint = await issueCertificate(company, { commonName: 'endpoint', ...served })
  await Promise.all([serve(6443, () => pairOf('pki/apiserver.crt')), serve(8443, () => ofEndpoint)])
}

export async function expire(files: string[]): Promise<void> {
  for (const [, file, authority] of issuedCertificates.filter(([, one]) => files.includes(one)))
    write(file, await redated(read(file), pairOf(authority).keyPem, -400))
}

export const expiredFiles = (): string[] =>
  issuedCertificates.flatMap(([, file]) => {
    const pem = file.endsWith('.conf') ? parseKubeconfig(read(file), file).cert : read(file)
    return certificateInfo(pem).notAfter < new Date() ? file : []
  })

export const trustedBy = (file: string): string[] => certificatesIn(parseKubeconfig(read(file), file).ca)

const host = {
  name: 'a',
  run: async ([program, ...words]: string[]) => ({
    stdout: execFileSync(program, words, { encoding: 'utf8', stdio: 'pipe' }),
  }),
  relay: async (address: string, port: number) => connect(port, address),
}

/** The steps of `certs renew`, except the wait for the nodes, which needs kubelets. */
export async function renew() {
  const warnings: string[] = []
  const reconnect = () => ({
    ...openClients({ cluster: 'shop', masters: [host], timeoutMs: 5_000 }),
    cluster: { metadata: { name: 'shop' }, spec: { hosts: [{ name: 'a', address: '127.0.0.1' }] } },
    masters: [host],
    hostOf: () => host,
    agents: {
      run: (_, name, request) => tasks[name](request?.timeoutMs ? { ...request, timeoutMs: 1_000 } : request),
    },
    progress() {},
    warn: (message: string) => warnings.push(message),
  })
  const { steps, finishing, renewsMasters } = await planRenewal(reconnect)
  for (const step of steps) await step.run(() => {})
  if (!renewsMasters) await renewCertificates(reconnect(), ['a'])
  for (const step of finishing) if (step.title !== 'Wait for the nodes') await step.run(() => {})
  return { restartsAllAtOnce: renewsMasters, warnings }
}
