import { expect, test } from 'vitest'
import { parseCertificateFiles } from '../../src/control-plane/certificate-files.ts'

const pem = (text: string) => `-----BEGIN CERTIFICATE-----\n${text}\n-----END CERTIFICATE-----\n`

test('certificates are found in files and in kubeconfigs', () => {
  const data = Buffer.from(pem('three')).toString('base64')
  const text = `file 1766378400.5 /etc/kubernetes/pki/ca.crt\n${pem('one')}${pem('two')}file 1766378401 /etc/kubernetes/admin.conf\ndata ${data}\nfile 1 /etc/kubernetes/empty.conf\n`

  expect(parseCertificateFiles('m', text)).toEqual([
    {
      machine: 'm',
      path: '/etc/kubernetes/pki/ca.crt',
      changedMs: 1766378400500,
      certificates: [pem('one'), pem('two')],
    },
    {
      machine: 'm',
      path: '/etc/kubernetes/admin.conf',
      changedMs: 1766378401000,
      certificates: [pem('three')],
    },
    { machine: 'm', path: '/etc/kubernetes/empty.conf', changedMs: 1000, certificates: [] },
  ])
})
