import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { issuedCertificates } from '../../../../src/kube/kubeadm/paths.ts'
import { isPossible, runOnEmptyHost, source } from '../empty-host.ts'

/** @param program returns the result */
const onMaster = (program: string) =>
  runOnEmptyHost(`import { company, createMaster, endpoint, expire, expiredFiles, otherCluster, read, renew, tasks, trustedBy, write }
  from ${JSON.stringify(join(import.meta.dirname, 'master.ts'))}
const result = await (async () => {${program}})()
process.stdout.write(JSON.stringify(result), () => process.exit())`)

const all = issuedCertificates.map(([, file]) => file)

describe.runIf(isPossible)('certs renew', () => {
  test.each([
    ['nothing', [], false],
    ['only admin.conf', ['admin.conf'], false],
    ['admin.conf and scheduler.conf', ['admin.conf', 'scheduler.conf'], false],
    ['only the serving certificate', ['pki/apiserver.crt'], true],
    ['everything', all, true],
  ])("keeps a company's CA in admin.conf if %s has expired", async (_, files, restartsAllAtOnce) => {
    const found = await onMaster(`
      await createMaster()
      await expire(${JSON.stringify(files)})
      const [before, text] = [trustedBy('admin.conf'), read('admin.conf')]
      const result = await renew()
      const keepsOtherCluster = read('admin.conf').includes(btoa(otherCluster.certPem))
      return { ...result, before, after: trustedBy('admin.conf'), expired: expiredFiles(), keepsOtherCluster, isNew: text !== read('admin.conf') }`)

    expect(found.before).toHaveLength(2)
    expect(found).toMatchObject({ after: found.before, keepsOtherCluster: true })
    expect(found).toMatchObject({ isNew: true, expired: [], warnings: [], restartsAllAtOnce })
  })

  test("works if admin.conf trusts only a company's CA", async () => {
    const found = await onMaster(`
      await createMaster(() => company.certPem)
      await expire(['pki/apiserver.crt', 'admin.conf'])
      return [(await renew()).warnings, (await renew()).warnings, trustedBy('admin.conf'), company.certPem]`)

    expect(found.slice(0, 3)).toEqual([[], [], [found[3]]])
  })

  test.each([[['admin.conf']], [all]])('warns if admin.conf does not trust its endpoint', async (files) => {
    const { warnings } = await onMaster(`
      await createMaster((own) => own)
      await expire(${JSON.stringify(files)})
      return renew()`)

    expect(warnings).toEqual([expect.stringMatching(/admin\.conf .*127\.0\.0\.1:8443.*certificate/)])
  })

  test('puts the previous files back if the endpoint rejects the new certificate', async () => {
    const found = await onMaster(`
      await createMaster()
      endpoint.isPinned = true
      const before = read('admin.conf')
      // The wait for the endpoint passes quickly.
      const now = performance.now.bind(performance)
      performance.now = () => now() * 50
      const error = await tasks['renew-certificates']({ names: ['admin.conf'] }).catch(({ code }) => code)
      return [error, read('admin.conf') === before]`)

    expect(found).toEqual(['certificates-not-renewed', true])
  })
})

test.runIf(isPossible)("a rotation replaces only the cluster's CA in kubeconfigs", async () => {
  const { old, next, other, trusted } = await onMaster(`
    const { newRotationFiles, newAuthorityIn } = await import(${source('control-plane/kubeadm/pki/rotation-stages.ts')})
    const { issueCertificate } = await import(${source('state/pki/certificates.ts')})
    const { rmSync } = await import('node:fs')
    await createMaster()
    // As a spare, it restarts nothing.
    for (const name of ['etcd', 'kube-apiserver', 'kube-controller-manager', 'kube-scheduler'])
      write((await import(${source('control-plane/kubeadm/host/paths.ts')})).spareManifest(name), read('manifests/kube-apiserver.yaml'))
    rmSync('/etc/kubernetes/manifests/kube-apiserver.yaml')
    const paths = ['ca', 'front-proxy-ca', 'etcd/ca'].flatMap((name) => ['crt', 'key'].map((end) => \`/etc/kubernetes/pki/\${name}.\${end}\`))
    const [old, files] = [read('pki/ca.crt'), await newRotationFiles('ca', new Map(paths.map((path) => [path, read(path)])))]
    const [next, trusted] = [newAuthorityIn(files), {}]
    await tasks['begin-rotation']({ keys: 'ca', files })
    for (const stage of ['trust', 'sign', 'retire']) {
      if (stage === 'retire') {
        const { certPem, keyPem } = await issueCertificate(next, { commonName: 'system:node:a', usages: 'client' })
        const pems = { '/var/lib/kubelet/pki/kubelet-client-current.pem': certPem + keyPem }
        write('/usr/local/sbin/systemctl', '#!/bin/sh\\necho 1; [ "$1" != is-active ]')
        await tasks['renew-node']({ node: 'a', caPem: next.certPem, pems })
      }
      await tasks['finish-stage']({ keys: 'ca', stage })
      trusted[stage] = trustedBy('admin.conf')
    }
    return { old, next: next.certPem, other: company.certPem, trusted: { ...trusted, kubelet: trustedBy('kubelet.conf'), scheduler: trustedBy('scheduler.conf') } }`)

  expect(trusted).toEqual({
    trust: [old, next, other],
    sign: [next, old, other],
    retire: [next, other],
    kubelet: [next, other],
    scheduler: [next],
  })
})

test.runIf(isPossible).each([
  ['embeds it', ''],
  [
    'names a file with it',
    `write('/etc/company.pem', company.certPem)
    write('admin.conf', read('admin.conf').replace('-data: ' + btoa(company.certPem + own), ': /etc/company.pem'))
    rmSync('/etc/kubernetes/kubelet.conf')`,
  ],
])("a restored master trusts a company's CA at the endpoint if admin.conf %s", async (_, change) => {
  const { own, other, trusted, problems } = await onMaster(`
    const { readMasterFiles } = await import(${source('control-plane/kubeadm/agent/backups/master-files.ts')})
    const { masterFilesFormat } = await import(${source('control-plane/kubeadm/manifests/master-files.ts')})
    const { rmSync } = await import('node:fs')
    await createMaster()
    const own = read('pki/ca.crt')
    ${change}
    const former = masterFilesFormat.parse(masterFilesFormat.write(await readMasterFiles('a')), 'a backup')
    rmSync('/etc/kubernetes', { recursive: true })
    const manifests = { etcd: '', 'kube-apiserver': '', 'kube-controller-manager': '', 'kube-scheduler': '' }
    await tasks['place-master']({ ...former, manifests, kubeadm: '' })
    const trusted = ['admin', 'super-admin', 'kubelet', 'scheduler'].map((name) => trustedBy(name + '.conf'))
    return { own, other: company.certPem, trusted, problems: await tasks['check-kubeconfigs']({ timeoutMs: 1_000 }) }`)

  expect(problems).toEqual([])
  expect(trusted).toEqual([[own, other], [own, other], [own, other], [own]])
})

test.runIf(isPossible)(
  "a new master trusts a company's CA at the endpoint, but not for its own clients",
  async () => {
    const { own, other, served, first, second } = await onMaster(`
    const { rmSync } = await import('node:fs')
    await createMaster()
    const [own, manifest] = [read('pki/ca.crt'), read('manifests/kube-apiserver.yaml')]
    const request = {
      keys: await tasks['read-files']({ paths: ['crt', 'key'].map((end) => '/etc/kubernetes/pki/ca.' + end) }),
      otherCas: await tasks['read-other-cas'](),
      configuration: { apiVersion: 'kubeadm.k8s.io/v1beta4', kind: 'ClusterConfiguration' },
      identity: { name: 'b', address: '10.0.0.2', port: 6443 },
    }
    // As on a worker, whose ca.crt kubeadm join has copied from cluster-info.
    rmSync('/etc/kubernetes/manifests/kube-apiserver.yaml')
    write('pki/ca.crt', own + company.certPem + otherCluster.certPem)
    const prepare = () => tasks['prepare-master'](request).then(() => ['admin.conf', 'scheduler.conf'].map(trustedBy))
    const first = await prepare()
    write('manifests/kube-apiserver.yaml', manifest)
    return { own, other: company.certPem, first, second: await prepare(), served: [read('pki/ca.crt'), own + otherCluster.certPem] }`)

    expect(first).toEqual([[own, other], [own]])
    expect(second).toEqual(first)
    expect(served[0]).toBe(served[1])
  },
)
