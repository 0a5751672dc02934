import { execFileSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { addressProblems } from '../../../src/clouds/hosts/address-problems.ts'
import { adoptionProblems, declarationOf } from '../../../src/clouds/hosts/adoption.ts'
import { withMasters } from '../../../src/clouds/hosts/cluster-configuration.ts'
import { withoutName } from '../../../src/clouds/hosts/endpoint.ts'
import {
  certificateProblems,
  endpointNameProblems,
  endpointPortProblems,
  unreachedProblems,
} from '../../../src/clouds/hosts/endpoint-problems.ts'
import { marksOf, masterLabel } from '../../../src/clouds/hosts/look.ts'
import { refusals, scopeOf } from '../../../src/clouds/hosts/refusals.ts'
import type { Host } from '../../../src/hosts/host.ts'
import { planConversion } from '../../../src/plan/convert.ts'
import type { HostNode } from '../../../src/plan/host-node.ts'
import { configurationWith, master, type Shape, said, seenWith } from './seen.ts'

const named = (name: string, port = 6443): Shape => ({ endpoint: { name, port } })

describe('the endpoint', () => {
  const found = (shape: Shape) =>
    said([...endpointNameProblems(seenWith(shape)), ...endpointPortProblems(seenWith(shape))])

  test.each<[string, Shape, RegExp]>([
    ['another port', named('lb.example.com', 8443), /port 8443.*listens on 6443/],
    ["a node's name", named('b'), /name of the host b/],
    ["a node's full name", named('A.example.com'), /name of the host a/],
    [
      'a host name that no node has',
      { ...named('k8s'), facts: { a: { hostname: 'k8s.example.com' } } },
      /name of the host a/,
    ],
    [
      'a shared line',
      { ...named('k8s'), facts: { c: { hostsFile: '10.0.0.1 k8s\n10.0.0.1\tnfs k8s' } } },
      /nodes.c.*with nfs/,
    ],
  ])('is refused with %s', (_, shape, expected) => {
    expect(found(shape)).toMatch(expected)
  })

  test.each<[string, Shape]>([
    ['none', {}],
    ['a name in DNS', named('lb.example.com')],
    ['the same other port', { ...named('lb.example.com', 8443), apiserverPort: 8443 }],
    [
      'a line of its own',
      { ...named('k8s'), facts: { b: { hostsFile: '10.0.0.1 k8s # the API\n#1.1.1.1 k8s x' } } },
    ],
    ["Holdfast's name and a host called api", { facts: { a: { hostname: 'api' } } }],
  ])('is accepted with %s', (_, shape) => {
    expect(found(shape)).toBe('')
  })

  test('must be named on every node that works before kube-proxy uses it', () => {
    const nodes = { c: { unreachable: 'refused' }, d: { unreachable: 'no route', notReady: 'off' } }

    const before = unreachedProblems(seenWith({ nodes, usingOldAddress: ['kube-proxy'] }))

    expect(before.map(({ path }) => path)).toEqual(['nodes.c'])
    expect(unreachedProblems(seenWith({ nodes, usingOldAddress: [] }))).toEqual([])
  })

  test('only its own name leaves a hosts file', () => {
    const input = '127.0.0.1\tlocalhost # k8s\n10.0.0.1 k8s # mine\n\n10.0.0.2 k8s nfs\n# 10.0.0.3 k8s\n'

    const left = execFileSync('sh', ['-c', `${withoutName} without_name k8s -`], { input, encoding: 'utf8' })

    expect(left).toBe('127.0.0.1\tlocalhost # k8s\n\n10.0.0.2  nfs\n# 10.0.0.3 k8s\n')
  })
})

describe("the apiserver's certificate", () => {
  test.each<[string, Shape, RegExp]>([
    ['comes from another CA', { facts: { a: { foreignIssuer: 'CN=Corp' } } }, /issued by CN=Corp/],
    [
      'is another file',
      { facts: { a: { apiserverManifest: '    - --tls-cert-file=/etc/x.crt' } } },
      /serves \/etc\/x.crt/,
    ],
    [
      'has a name that kubeadm rejects',
      { nodes: { a: { certificateNames: ['a', 'URI:spiffe://a', 'x_y'] } } },
      /URI:spiffe:\/\/a and x_y/,
    ],
  ])('is not replaced if it %s', (_, shape, expected) => {
    expect(said(certificateProblems(seenWith(shape), ['a']))).toMatch(expected)
    expect(certificateProblems(seenWith(shape), [])).toEqual([])
  })

  test('may have any names and addresses', () => {
    const certificateNames = ['*.Example.com', '192.0.2.1', '2001:DB8:0:0:0:0:0:1']
    const apiserverManifest =
      '  # - --tls-cert-file=/old\n  - --tls-cert-file=/etc/kubernetes/pki/apiserver.crt'

    expect(
      certificateProblems(
        seenWith({ nodes: { a: { certificateNames } }, facts: { a: { apiserverManifest } } }),
        ['a'],
      ),
    ).toEqual([])
  })
})

describe('addresses', () => {
  const unmatched = (more: Partial<HostNode>, peer = '10.0.0.1', name = 'a'): Shape => ({
    nodes: { a: { member: undefined as never, ...more } },
    members: [{ id: '1', name, isLearner: false, peerUrls: [`https://${peer}:2380`] }],
    facts: { a: { addresses: ['10.0.0.1', '192.168.0.1'] } },
  })

  test.each<[string, Shape, RegExp]>([
    ["the InternalIP is not etcd's", unmatched({ address: '192.168.0.1' }), /--node-ip=10.0.0.1/],
    [
      'the member has another name too',
      unmatched({ address: '192.168.0.1' }, '10.0.0.1', 'old'),
      /--node-ip=10.0.0.1/,
    ],
    [
      'SSH does not reach it either',
      unmatched({ address: '192.168.0.1', unreachable: 'no route' }),
      /--node-ip=10.0.0.1/,
    ],
    ['etcd has a former address', unmatched({}, '10.9.9.9'), /member update/],
    ['etcd uses IPv6', unmatched({}, '[fd00::1]'), /IPv4/],
    ['two nodes have the same', { nodes: { c: { address: '10.0.0.2' } } }, /c has the same InternalIP as b/],
    [
      'SSH leads elsewhere',
      { facts: { d: { hostname: 'printer', addresses: ['192.168.0.4'] } } },
      /SSH leads to printer/,
    ],
  ])('are refused, also by adopt, if %s', (_, shape, expected) => {
    expect(said(addressProblems(seenWith(shape)))).toMatch(expected)
    expect(said(adoptionProblems(seenWith(shape)))).toMatch(expected)
  })

  test('adopt needs a master that it reaches', () => {
    const silent = seenWith({ nodes: { a: { unreachable: 'no route', manifests: [] } } })
    const unregistered = { ...seenWith(), nodes: seenWith().nodes.slice(1) }

    expect(said(adoptionProblems(silent))).toMatch(/^error.*a \(10.0.0.1\).*--jump/)
    expect(said(adoptionProblems(unregistered))).toMatch(/^error.*none would be recorded/)
    expect(adoptionProblems(seenWith())).toEqual([])
  })

  test('a silent master among others is adopted as a master', () => {
    const seen = seenWith({ nodes: { b: master, c: { member: 'voter', unreachable: 'no route' } } })

    const { hosts } = declarationOf('shop', seen, (_, address) => ({ address })).spec

    expect(adoptionProblems(seen).map(({ severity }) => severity)).toEqual(['warning'])
    expect(hosts?.map(({ role }) => role)).toEqual(['master', 'master', 'master', 'node'])
  })
})

test('a master needs its label but no taint, and a label makes no master of a worker', () => {
  const metadata = { name: 'a', uid: '', labels: { [masterLabel]: '' } }
  const tainted = (key: string, effect = 'NoSchedule') =>
    marksOf({ metadata, spec: { taints: [{ key, effect }] } }, false)

  expect([true, false].map((isMember) => marksOf({ metadata, spec: {} }, isMember).isMarked)).toEqual([
    true,
    false,
  ])
  expect(tainted(masterLabel)).toEqual({ isMarked: true, isTainted: true, isReserved: false })
  expect(tainted('gpu').isReserved).toBe(true)
  expect(tainted('gpu', 'PreferNoSchedule').isReserved).toBe(false)
  expect(tainted('node.kubernetes.io/not-ready').isReserved).toBe(false)
})

describe('only what a plan touches is a reason to refuse it', () => {
  const scope = (shape: Shape, wanted: string[]) => {
    const seen = seenWith(shape)
    const { models, ...rest } = scopeOf(seen, wanted, planConversion(seen, wanted))
    return { ...rest, models: models.map(({ name }) => name) }
  }
  /** Every command on every host fails. */
  const hostOf = (name: string) =>
    ({ name, run: () => Promise.reject(new Error('no kubeadm')) }) as unknown as Host
  function refused(shape: Shape, wanted: string[]): Promise<string> {
    const seen = seenWith(shape)
    const declared = declarationOf('shop', seen, (_, address) => ({ address }))
    const hosts = (declared.spec.hosts ?? []).map((host) => ({
      ...host,
      role: wanted.includes(host.name) ? ('master' as const) : ('node' as const),
    }))
    return refusals(
      { hostOf },
      { ...declared, spec: { ...declared.spec, hosts } },
      seen,
      planConversion(seen, wanted),
    ).then(said)
  }

  test('a conversion that was interrupted compares the first master, and copies nothing again', () => {
    const b = { isPrepared: true, member: 'voter', manifests: ['etcd', 'kube-apiserver'] } as const

    expect(scope({ nodes: { b } }, ['a', 'b', 'c'])).toMatchObject({
      joining: ['c', 'b'],
      prepared: ['c'],
      models: ['a'],
    })
  })

  test('a master that only lacks its label gets no new manifests', () => {
    expect(scope({ nodes: { a: { isMarked: false } } }, ['a']).joining).toEqual([])
  })

  test('manifests that cannot be compared prevent new masters, but not a plan for one', async () => {
    expect(await refused({}, ['a', 'b', 'c'])).toMatch(/^error nodes.a: .*no kubeadm/)
    expect(await refused({}, ['a'])).toBe('')
  })

  test("an endpoint's name is checked until nodes use it, so the way back to one master stays open", async () => {
    const endpoint = { name: 'a', port: 6443 }
    const nodes = { b: master, c: master }
    const configuration = withMasters(configurationWith(), endpoint, [])

    expect(await refused({ endpoint }, ['a'])).toMatch(/name of the host a/)
    expect(await refused({ endpoint, nodes, configuration }, ['a'])).toBe('')
  })
})
