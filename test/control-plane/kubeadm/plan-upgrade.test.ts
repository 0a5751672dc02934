import { describe, expect, test } from 'vitest'
import { HostCommandError } from '../../../src/base/exec/host.ts'
import { upgradeArguments } from '../../../src/control-plane/kubeadm/host/upgrade-command.ts'
import { keepingPatch } from '../../../src/control-plane/kubeadm/manifests/kubelet-config.ts'
import { kubeletFiles } from '../../../src/control-plane/kubeadm/observe/installation.ts'
import { etcdImageTag, withEtcdImage } from '../../../src/control-plane/kubeadm/observe/next-configuration.ts'
import { upgradePlan } from '../../../src/control-plane/kubeadm/plan/upgrade.ts'
import { controlPlaneCloudProblems } from '../../../src/control-plane/kubeadm/preflight/cloud-provider.ts'
import { earlyKubeletProblems } from '../../../src/control-plane/kubeadm/preflight/upgrade.ts'
import type { ConvertStep } from '../../../src/core/plan/convert.ts'
import { printed } from './printed.ts'
import { configurationWith, master, podWith, type Shape, said, seenWith } from './seen.ts'

const [from, to] = ['1.34.3', '1.35.2']
const shared = 'kind: KubeletConfiguration\nclusterDNS: [10.96.0.10]\nsyncFrequency: 0s\n'

/** A node with the new kubeadm from apt, and nothing else changed. */
const ready = {
  kubeadm: `v${to}`,
  kubelet: `Kubernetes v${from}`,
  apt: 'kubelet',
  cgroups: 'cgroup2fs',
  free: '9000',
  [kubeletFiles.config]: shared,
  [kubeletFiles.flags]: 'KUBELET_KUBEADM_ARGS="--pod-infra-container-image=registry.k8s.io/pause:3.10.1"\n',
}

interface Situation extends Shape {
  /** What a host says differently. `aptSays` and `kubeadmSays` make these programs fail. */
  hosts?: Record<string, Record<string, string | undefined>>
  objects?: Record<string, object | undefined>
  etcdVersion?: string
  request?: object
  /** Default: `to`. */
  wanted?: string
}

async function planWith({
  hosts = {},
  objects = {},
  etcdVersion = '3.6.5',
  nodes = {},
  request,
  wanted = to,
  ...shape
}: Situation) {
  const commands: string[] = []
  const hostOf = (name: string) => ({
    name,
    async run(words: string[]) {
      const [own, line] = [{ ...ready, ...hosts[name] } as Record<string, string>, words.join(' ')]
      commands.push(`${name}: ${line}`)
      const stderr = line.startsWith('apt-get') ? own.aptSays : line.includes('preflight') && own.kubeadmSays
      if (stderr) throw new HostCommandError({ host: name, command: line, exitStatus: 1, stderr })
      return {
        stdout: line.includes('images list') ? 'registry.k8s.io/etcd:3.6.6-0\n' : printed(own),
        stderr: '',
      }
    },
  })
  const all = { 'kubelet-config': { data: { kubelet: shared } }, ...objects } as Record<string, object>
  const api = async () => ({ tryGet: async (path: string) => all[path.split('/').at(-1) ?? ''] })
  const observed = seenWith({
    version: from,
    nodes: Object.fromEntries([...'abcd'].map((name) => [name, { versions: [from], ...nodes[name] }])),
    etcd: { members: [], statuses: [{ machine: { id: 'a' }, status: { version: etcdVersion } } as never] },
    ...shape,
  })
  const { steps, problems } = await upgradePlan({ hostOf, api } as never, observed, wanted, request)
  // A control plane's step is in upper case.
  const names = steps.map(({ action, nodes: [name] }) =>
    action === 'upgrade-node' ? name : name.toUpperCase(),
  )
  return { upgraded: names.join(''), problems: said(problems), commands }
}

const onB = (own: Record<string, string | undefined>): Situation => ({ hosts: { b: own } })
const withConfig = (more: string, own = {}): Situation =>
  onB({ [kubeletFiles.config]: `${shared}${more}\n`, ...own })
const edited = (manager: string, spec: object) => ({
  metadata: { managedFields: [{ manager, fieldsV1: { 'f:spec': spec } }] },
})
const inTemplate = (spec: object) => ({ 'f:template': { 'f:spec': spec } })

const running = (containerRuntimeVersion: string): Situation => ({
  objects: { b: { status: { nodeInfo: { containerRuntimeVersion } } } },
})

const cases: [string, Situation, RegExp | undefined][] = [
  ['only kubeadm is new', {}, undefined],
  [
    'all packages were installed first',
    onB({ kubelet: `Kubernetes v${to}`, aptSays: 'E: no network' }),
    undefined,
  ],
  ['programs that were replaced by hand', onB({ kubelet: `Kubernetes v${to}`, apt: undefined }), undefined],
  [
    'an old kubelet that is no package',
    onB({ apt: undefined }),
    /^error packages: b has kubelet 1.34.3.*Do not restart/,
  ],
  [
    'an old kubeadm',
    onB({ kubeadm: `v${from}` }),
    /^error .*NEEDRESTART_SUSPEND=1 apt-get .* kubeadm='1.35.2-\*' &&/,
  ],
  [
    'an old kubeadm from dnf',
    onB({ kubeadm: `v${from}`, apt: undefined, dnf: 'kubelet' }),
    /^error .*dnf install .* kubeadm-1.35.2`/,
  ],
  [
    'a kubeadm of the next minor version',
    onB({ kubeadm: 'v1.36.0' }),
    /^error packages: b has kubeadm 1.36.0/,
  ],
  [
    'an installed kubelet that is too new',
    onB({ kubelet: 'v1.36.0' }),
    /^error packages: b has kubelet 1.36.0/,
  ],
  [
    'a package that cannot be fetched',
    onB({ aptSays: 'E: 404' }),
    /^error packages: apt on b cannot download kubelet 1.35.2: E: 404/,
  ],
  [
    'the repository of the old version',
    onB({ kubeadm: `v${from}`, repositories: '/etc/apt/sources.list:/v1.34/deb' }),
    /^error .*`sed .*sources.list' && apt-get update && /,
  ],
  ['an old CRI-O', running('cri-o://1.34.1'), /^warning nodes.b: b runs CRI-O 1.34.1/],
  ['a matching CRI-O', running('cri-o://1.35.0-3.el9'), undefined],
  ['an old containerd', running('containerd://1.6.20~ds1'), /^warning nodes.b: b runs containerd 1.6.20/],
  ['an old containerd patch', running('containerd://1.7.24'), /^warning .*1.7.28/],
  ['a containerd between the listed ones', running('containerd://2.0.7'), /^warning .*2.1.5/],
  ['a listed containerd', running('containerd://1.7.29'), undefined],
  ['a later containerd', running('containerd://2.4.0'), undefined],
  ['another runtime', running('docker://28.0.1'), undefined],
  ['cgroup v1', onB({ cgroups: 'tmpfs' }), /^error nodes.b: b uses cgroup v1/],
  [
    'cgroup v1, allowed in the file',
    withConfig('failCgroupV1: false', { cgroups: 'tmpfs' }),
    /^warning .* keeps/,
  ],
  [
    'cgroup v1, allowed in a drop-in',
    onB({ cgroups: 'tmpfs', 'dropIn:/a.conf': '{"failCgroupV1": false}' }),
    undefined,
  ],
  ['cgroup v1, allowed by a flag', onB({ cgroups: 'tmpfs', flags: '--fail-cgroupv1=false' }), undefined],
  [
    'a flag that the new kubelet lacks',
    onB({ flags: '--pod-infra-container-image=x' }),
    /^error .* uses --pod-infra/,
  ],
  ['a flag that a later kubelet lacks', onB({ flags: '--containerd=/run/x' }), undefined],
  [
    'more lines in the file of flags',
    onB({ [kubeletFiles.flags]: 'KUBELET_KUBEADM_ARGS=""\nHTTP_PROXY=x' }),
    /^error .* rewrites/,
  ],
  [
    'edited fields',
    withConfig('maxPods: 250\nkubeReserved: {cpu: 1}'),
    /^warning .* keeps .*: maxPods: 250, kubeReserved.cpu: 1\./,
  ],
  [
    'a field that only the ConfigMap has',
    onB({ [kubeletFiles.config]: 'kind: KubeletConfiguration' }),
    /^warning .* gets .*clusterDNS/,
  ],
  [
    'what kubeadm writes on each node',
    withConfig(
      'resolvConf: /run/systemd/resolve/resolv.conf\ncontainerRuntimeEndpoint: unix:///a\nlogging: {verbosity: 0}',
    ),
    undefined,
  ],
  [
    'an edited socket',
    withConfig('containerRuntimeEndpoint: unix:///a', {
      [kubeletFiles.instance]: 'containerRuntimeEndpoint: unix:///b',
    }),
    /^error .* would reset kubelet's containerRuntimeEndpoint/,
  ],
  [
    'feature gates',
    onB({ flags: '--feature-gates=One=true,Two=false' }),
    /^warning .* feature gates: One, Two\./,
  ],
  ['a damaged configuration', withConfig('{'), /^error .*config.yaml on b is missing or invalid/],
  ['a damaged ConfigMap', { objects: { 'kubelet-config': { data: {} } } }, /^error kubelet-config/],
  [
    'an etcd that is too old for 3.6',
    { etcdVersion: '3.5.21' },
    /^error nodes.a: on a, etcd 3.5.21 must be upgraded to 3.5.26/,
  ],
  [
    'an old etcd that stays',
    {
      etcdVersion: '3.5.21',
      configuration: configurationWith({ etcd: { local: { imageTag: '3.5.26-0' } } }),
    },
    undefined,
  ],
  ['an etcd that is ahead of kubeadm', { etcdVersion: '3.7.1' }, undefined],
  [
    "no room for etcd's copy",
    { hosts: { a: { etcd: '20000\t/var/lib/etcd' } } },
    /^error nodes.a: .* needs 11 MiB more/,
  ],
  [
    "kubeadm's own checks",
    onB({ kubeadmSays: '\t[ERROR CRI]: no answer\n' }),
    /^error b: kubeadm preflight check CRI failed on b: no answer/,
  ],
  ['a master that is not ready', { nodes: { a: { notReady: 'it stopped' } } }, /^error a: a is not ready/],
  [
    'a worker that is not ready',
    { nodes: { b: { notReady: 'it stopped' } } },
    /^error nodes.b: b is not ready/,
  ],
  [
    'a kubelet that runs the new version early',
    { nodes: { b: { versions: [to] } } },
    /^warning .* newer than the apiserver/,
  ],
  [
    'a kubelet beyond the new version',
    { nodes: { b: { versions: ['1.36.0'] } } },
    /^error .* newer than the apiserver/,
  ],
  [
    'a kubelet that would be too far behind',
    { nodes: { b: { versions: ['1.31.0'] } } },
    /^error .* too old for/,
  ],
  [
    'an edited CoreDNS',
    {
      objects: {
        coredns: edited(
          'kubectl-edit',
          inTemplate({
            'f:nodeSelector': {},
            'f:containers': { 'k:{"name":"coredns"}': { 'f:resources': { 'f:limits': {} } } },
          }),
        ),
      },
    },
    undefined,
  ],
  [
    'a CoreDNS with an image of its own',
    {
      objects: {
        coredns: edited(
          'kubectl-set',
          inTemplate({ 'f:containers': { 'k:{"name":"coredns"}': { 'f:image': {} } } }),
        ),
      },
    },
    /^warning coredns: coredns keeps the image/,
  ],
  ['a scaled CoreDNS', { objects: { coredns: edited('autoscaler', { 'f:replicas': {} }) } }, undefined],
  [
    "kubeadm's own kube-proxy",
    { objects: { 'kube-proxy': edited('kubeadm', inTemplate({ 'f:volumes': {} })) } },
    undefined,
  ],
]

test.each(cases)('%s', async (_, situation, expected) => {
  const { upgraded, problems } = await planWith(situation)

  expect(upgraded).toBe('Aabcd')
  expect(problems).toMatch(expected ?? /^$/)
})

/** The errors of an upgrade to this minor version from the one before. @param onWorker what `b` says differently */
async function errorsOf(minor: number, situation: Situation, onWorker = {}): Promise<string> {
  const [version, wanted] = [`1.${minor - 1}.3`, `1.${minor}.2`]
  const own = {
    kubeadm: `v${wanted}`,
    kubelet: `v${version}`,
    [kubeletFiles.flags]: 'KUBELET_KUBEADM_ARGS=""',
  }
  const each = <T>(value: T) => Object.fromEntries([...'abcd'].map((name) => [name, value]))
  const addons = { coredns: {}, 'kube-proxy': {} }
  const { problems } = await planWith({
    ...{ version, wanted, nodes: each({ versions: [version] }), ...situation },
    hosts: { ...each(own), b: { ...own, ...onWorker } },
    objects: { ...addons, ...situation.objects },
  })
  return problems.match(/^error .*/gm)?.join('\n') ?? ''
}

test.each([
  [35, '3.5.26', '3.5.26-0', /^$/],
  [36, '3.5.26', undefined, /^$/],
  [36, '3.6.5', '3.6.5-0', /^$/],
  [
    36,
    '3.5.26',
    '3.5.26-0',
    /^error nodes.a: .*needs etcd 3.6.*pins 3.5.26\. Remove `etcd.local.imageTag`.*$/,
  ],
  [37, '3.6.5', '3.5.26-0', /^error nodes.a: .*needs etcd 3.6.*Remove `etcd.local.imageTag`.*$/],
  [
    36,
    '3.5.21',
    '3.5.26-0',
    /^error nodes.a: .*needs etcd 3.6.*Upgrade etcd first.*3.5.26-0.*[Rr]emove `etcd.local.*$/,
  ],
  [36, '3.5.21', undefined, /^error nodes.a: .*Upgrade etcd first.*3.5.26-0 in \S+etcd.yaml[^`]*$/],
  [37, '3.5.26', '3.7.4-0', /^error nodes.a: .*Set `etcd.local.imageTag` to a release of 3.6.*$/],
])('an upgrade to 1.%i with etcd %s and the pin %s', async (minor, etcdVersion, imageTag, expected) => {
  const configuration = configurationWith({ etcd: { local: { imageTag } } })

  expect(await errorsOf(minor, { etcdVersion, configuration })).toMatch(expected)
})

test.each([
  [25, '1.5.9-0ubuntu3', /^$/],
  [
    26,
    '1.5.9-0ubuntu3',
    /^error nodes.b: b runs containerd 1.5.9, which lacks the CRI v1 API.*1.6 or later.*$/,
  ],
  [27, '1.4.13~ds1', /^error nodes.b: b runs containerd 1.4.13/],
  [26, '1.6.0', /^$/],
])('an upgrade to 1.%i with containerd %s', async (minor, version, expected) => {
  expect(await errorsOf(minor, running(`containerd://${version}`))).toMatch(expected)
})

describe('--cloud-provider', () => {
  const gate = '--feature-gates=A=true,DisableCloudProviders=false'

  test.each([
    [25, '=openstack', ''],
    [26, '=openstack', 'removed'],
    [26, '=aws', ''],
    [27, '=aws', 'removed'],
    [27, ' aws', 'removed'],
    [27, '=aws --cloud-provider=external', ''],
    [28, '=azure', ''],
    [29, '=azure', 'disabled'],
    [29, `=azure ${gate}`, ''],
    [30, `=vsphere ${gate}`, 'removed'],
    [30, `=gce ${gate}`, ''],
    [31, `=gce ${gate}`, 'removed'],
    [35, '=external', ''],
    [35, '=', ''],
  ])('of kubelet 1.%i: %s', async (minor, rest, state) => {
    const flags = { [kubeletFiles.flags]: `KUBELET_KUBEADM_ARGS="--cloud-provider${rest}"` }

    expect(await errorsOf(minor, {}, flags)).toMatch(
      state ? new RegExp(`^error nodes.b: kubelet on b .* has ${state}.*=external.*$`) : /^$/,
    )
  })

  test("is also read from kubelet's unit, and its feature gate from the configuration", async () => {
    const flags = '--cloud-provider=gce'
    const config = `${shared}featureGates: {DisableCloudProviders: false}`

    expect(await errorsOf(29, {}, { flags })).toMatch(/has disabled/)
    expect(await errorsOf(29, {}, { flags, [kubeletFiles.config]: config })).toBe('')
  })

  test.each([
    [27, 'kube-controller-manager', 'aws', '', true],
    [29, 'kube-controller-manager', 'gce', '', true],
    [29, 'kube-controller-manager', 'gce', 'DisableCloudProviders=false', false],
    [33, 'kube-controller-manager', 'external', '', false],
    [28, 'kube-apiserver', 'aws', '', false],
    [29, 'kube-apiserver', 'aws', '', true],
    [32, 'kube-apiserver', 'external', '', false],
    [33, 'kube-apiserver', 'external', '', true],
  ] as const)('of 1.%i: %s with %s %s', async (minor, component, provider, gates, isRefused) => {
    const pods = podWith(component, { 'cloud-provider': provider, 'feature-gates': gates })

    expect(await errorsOf(minor, { facts: { a: { pods } } })).toMatch(
      isRefused ? new RegExp(`^error nodes.a: ${component} on a uses --cloud-provider.*$`) : /^$/,
    )
  })

  test.each([
    ['controllerManager', 'kube-controller-manager', 'cloud-provider', 'aws'],
    ['apiServer', 'kube-apiserver', 'cloud-config', '/etc/kubernetes/cloud.conf'],
  ] as const)('only in the extraArgs of %s is refused too', (section, component, name, value) => {
    const configuration = { [section]: { extraArgs: [{ name, value }] } }
    const problems = controlPlaneCloudProblems('a', { pods: podWith(component, {}), configuration }, '1.33.2')

    expect(problems).toMatchObject([{ message: expect.stringContaining(`${component} on a uses --${name}`) }])
  })
})

test('the plan downloads packages, and installs none', async () => {
  const { commands } = await planWith(onB({ apt: 'kubelet\nkubectl', kubectl: `Client Version: v${from}` }))

  const ofApt = commands.filter((line) => line.includes('apt-get'))
  expect(ofApt.filter((line) => line.endsWith('--download-only'))).toHaveLength(4)
  expect(ofApt).toContainEqual(expect.stringMatching(/^b: .* kubelet=1.35.2-\* kubectl=1.35.2-\*/))
})

test('once the cluster has the version, a node without the new kubeadm stays behind', async () => {
  const hosts = { b: { kubeadm: `v${from}` } }

  const { upgraded, problems } = await planWith({ version: to, nodes: { a: { versions: [to] } }, hosts })

  expect([upgraded, problems]).toEqual([
    'cd',
    expect.stringMatching(/^warning packages: b has kubeadm[^\n]*$/),
  ])
  expect((await planWith({ version: to, hosts: { a: hosts.b } })).upgraded).toBe('')
})

test('while a master lacks the new kubeadm, other control planes continue, but no kubelet does', async () => {
  const nodes = { a: { versions: [from, to] }, b: master, c: master }

  const { upgraded } = await planWith({ version: to, nodes, hosts: { c: { kubeadm: `v${from}` } } })

  expect(upgraded).toBe('B')
})

test.each([
  ['1.30.3', '', 'kubelet-config', 'control-plane'],
  ['1.31.4', '', 'kubeconfig,kubelet-config', 'control-plane'],
  ['1.34.3', 'kubeconfig,post-upgrade', 'kubeconfig,kubelet-config,post-upgrade', 'control-plane'],
])("kubeadm %s skips the other pass's phases, if it has them", (version, ...expected) => {
  const skipped = (['first-control-plane', 'control-plane', 'kubelet'] as const).map((pass) =>
    (/--skip-phases=(\S+)/.exec(upgradeArguments(pass, version).join(' '))?.[1] ?? '').replaceAll(
      /^preflight,|,addon.*/g,
      '',
    ),
  )

  expect(skipped).toEqual(expected)
})

test('a reverted kubelet stays until an upgrade is requested, which can use the kept binary', async () => {
  const situation = {
    version: to,
    nodes: Object.fromEntries([...'acd'].map((name) => [name, { versions: [to] }])),
    facts: { b: { files: ['holdfast-kubelet-hold'] } },
    ...onB({ apt: undefined, kept: `kubelet-${from}\nkubelet-${to}` }),
  }

  expect(await planWith(situation)).toMatchObject({
    upgraded: '',
    problems: expect.stringMatching(/^warning nodes.b: .*reverted/),
  })
  expect(await planWith({ ...situation, request: { liftsHolds: true } })).toMatchObject({
    upgraded: 'b',
    problems: '',
  })
})

test('a requested patch downgrade keeps the newer kubeadm, and needs the older kubelet', async () => {
  const later = '1.35.4'
  const own = { kubeadm: `v${later}`, kubelet: `v${later}` }
  const each = <T>(value: T) => Object.fromEntries([...'abcd'].map((name) => [name, value]))
  const situation = { version: later, nodes: each({ versions: [later] }), hosts: each(own) }
  const requested = { ...situation, request: { allowsDowngrade: true } }

  const { upgraded, problems, commands } = await planWith(requested)
  const byHand = await planWith({ ...requested, hosts: { ...each(own), b: { ...own, apt: undefined } } })

  expect([upgraded, problems]).toEqual(['abcdA', expect.stringMatching(/^warning .* downgraded[^\n]*$/)])
  expect(commands).toContainEqual(expect.stringMatching(/--allow-downgrades .* kubelet=1.35.2-/))
  expect(byHand.problems).toMatch(/error packages: b has kubelet 1.35.4/)
  expect((await planWith(situation)).upgraded).toBe('')
})

test('a node whose upgrade was interrupted is finished, although its kubelet is new', async () => {
  const nodes = Object.fromEntries([...'abcd'].map((name) => [name, { versions: [to] }]))

  const { upgraded } = await planWith({
    version: to,
    nodes,
    facts: { c: { files: ['holdfast-upgrade/due'] } },
  })

  expect(upgraded).toBe('c')
})

test("a node's values win over the ConfigMap's, except those that kubeadm writes for unset fields", () => {
  const own = {
    maxPods: 250,
    failSwapOn: false,
    oomScoreAdj: 0,
    syncFrequency: '0s',
    authorization: { mode: '', webhook: null },
  }

  expect(keepingPatch(own)).toEqual({ maxPods: 250, failSwapOn: false, oomScoreAdj: 0, authorization: {} })
})

test("a kubelet that was installed early is not restarted before its node's upgrade", () => {
  const observed = seenWith({
    version: from,
    nodes: { b: { versions: [from] } },
    facts: { b: { kubeletVersion: to } },
  })
  const problems = (...actions: ConvertStep['action'][]) =>
    said(
      earlyKubeletProblems(
        observed,
        actions.map((action) => ({ action, nodes: ['b'], where: '', reason: '', votersAfter: 1 })),
      ),
    )

  expect(problems('configure-host', 'upgrade-node')).toMatch(/^error nodes.b: b has kubelet 1.35.2 installed/)
  expect(problems('name-endpoint')).toMatch(/^error/)
  expect(problems('copy-agent', 'upgrade-node', 'name-endpoint')).toBe('')
})

test.each([
  ['lost its data', { manifests: ['kube-apiserver'], memberError: 'c is silent' }],
  ['cannot be reached', { manifests: [], unreachable: 'no route to host' }],
])('if a master %s, an upgrade does not begin, and one that has begun waits', async (what, state) => {
  const nodes = { b: master, c: { ...master, ...state, versions: [from] } }

  expect((await planWith({ nodes })).problems).toMatch(new RegExp(`^error c: c ${what}.*1\\.34\\.3`))
  expect(await planWith({ nodes, version: to })).toMatchObject({
    upgraded: '',
    problems: expect.stringMatching(new RegExp(`^warning c: c ${what}.*$`)),
  })
})

test.each([
  ["today's default", etcdImageTag('1.36.3'), '1.37.3', etcdImageTag('1.37.3')],
  ["an earlier release's default", '3.6.16-0', '1.37.3', etcdImageTag('1.37.3')],
  ['that default in a patch upgrade', '3.6.16-0', '1.36.4', '3.6.16-0'],
  ["an administrator's pin", '3.6.12-0', '1.37.3', '3.6.12-0'],
])("etcd's image after an upgrade from %s", (_, imageTag, wanted, expected) => {
  const configuration = configurationWith({ etcd: { local: { imageTag } } })

  const { etcd } = withEtcdImage(seenWith({ version: '1.36.3', configuration }), wanted)

  expect(etcd.local.imageTag).toBe(expected)
})

describe('a worker that missed a patch downgrade', () => {
  const later = '1.35.4'
  const planFor = (b: object, own = {}, request = {}) =>
    planWith({
      version: to,
      nodes: {
        ...Object.fromEntries([...'acd'].map((name) => [name, { versions: [to] }])),
        b: { versions: [later], missedDowngrade: true, ...b },
      },
      ...onB({ kubeadm: `v${later}`, kubelet: `v${later}`, ...own }),
      request,
    })

  test('is downgraded by any later plan, unlike a kubelet that an administrator has installed', async () => {
    const { upgraded, problems, commands } = await planFor({})

    expect([upgraded, problems]).toEqual(['b', ''])
    expect(commands).toContainEqual(expect.stringMatching(/--allow-downgrades .* kubelet=1.35.2-/))
    expect((await planFor({ missedDowngrade: undefined })).upgraded).toBe('')
    expect((await planFor({ versions: [to] })).upgraded).toBe('')
  })

  test('is named while it is unreachable', async () => {
    expect((await planFor({ unreachable: 'no route to host' })).problems).toMatch(
      /^warning nodes.b: .*1\.35\.4/,
    )
  })

  test('fails a requested downgrade if it cannot get the older kubelet', async () => {
    const { problems } = await planFor({}, { apt: undefined }, { allowsDowngrade: true })

    expect(problems).toMatch(/^error packages: b has kubelet 1.35.4/)
  })
})
