import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { containerdConfig } from '../../../src/clouds/machine-services.ts'
import {
  declaredPaths,
  isKubeletFile,
  isMounted,
} from '../../../src/control-plane/kubeadm/agent/settings/settings-draft.ts'
import {
  kubeletFlagsDropIn,
  readsRegistriesFolder,
  rejectionIn,
  withRegistriesFolder,
} from '../../../src/control-plane/kubeadm/host/applied-settings.ts'
import { kubeletFlagsFile } from '../../../src/control-plane/kubeadm/host/paths.ts'
import {
  changeOf,
  editManifest,
  type ManifestEdit,
  withoutSettings,
} from '../../../src/control-plane/kubeadm/manifests/edit-manifest.ts'
import { podSettings } from '../../../src/control-plane/kubeadm/manifests/pod-settings.ts'
import {
  kubeProxyDigest,
  lastWorking,
  recordedFormat,
  withChanges,
  withProxyFields,
} from '../../../src/control-plane/kubeadm/observe/recorded-settings.ts'
import { writeClusterConfiguration } from '../../../src/kube/kubeadm/cluster-configuration.ts'
import { flagIn, probeUrlIn } from '../../../src/kube/kubeadm/static-pod.ts'
import { machineFiles } from '../../../src/kube/settings/machine-files.ts'
import type { GroupSettings } from '../../../src/spec/settings/types.ts'
import { configurationWith, manifest } from './seen.ts'

const api = 'kube-apiserver'
const pristine = manifest(api)
const changeFor = (settings: GroupSettings, base = pristine) =>
  changeOf(base, api, { settings, texts: {} }, { kubernetesVersion: '1.37.3' })

function apply(settings: GroupSettings, present = pristine, edit?: ManifestEdit) {
  const base = withoutSettings(present, api, edit)
  return editManifest({ present, base }, api, changeFor(settings, base))
}

const flag = (text: string, name: string) => flagIn({ [api]: text }, api, name)
const declared: GroupSettings = {
  apiServer: {
    extraArgs: [
      { name: 'enable-admission-plugins', value: 'AlwaysPullImages' },
      { name: 'allow-privileged', value: 'false' },
      { name: 'event-ttl', value: '2h' },
    ],
    extraEnvs: [{ name: 'WORD', value: 'on' }],
    extraVolumes: [{ name: 'extra', hostPath: '/etc/extra', mountPath: '/etc/extra' }],
  },
}

describe('a manifest', () => {
  const { text, edit } = apply(declared)

  test('without settings is not touched', () => {
    expect(apply({ kubelet: { maxPods: 1 } })).toEqual({ text: pristine, edit: undefined })
  })

  test('gets its former text back', () => {
    expect(flag(text, 'enable-admission-plugins')).toBe('NodeRestriction,AlwaysPullImages')

    expect(apply({}, text, edit)).toEqual({ text: pristine, edit: undefined })
  })

  test('that kubeadm has written again stays, and later loses the settings but not the new version', () => {
    const upgraded = (one: string) => `# again\n${one.replaceAll('v1.37.3', 'v1.38.0')}`

    const kept = apply(declared, upgraded(text), edit)
    const removed = apply({}, kept.text, kept.edit)

    expect(kept.text).toBe(upgraded(text))
    expect(podSettings(removed.text, api)).toEqual(podSettings(upgraded(pristine), api))
  })

  test("of a new master loses the settings by its model's record, and keeps its own address", () => {
    const copied = (one: string) => one.replaceAll('10.0.0.1', '10.0.0.2')

    expect(podSettings(apply({}, copied(text), edit).text, api)).toEqual(podSettings(copied(pristine), api))
  })

  test('keeps what an administrator has edited since', () => {
    const edited = text
      .replace('--event-ttl=2h', '--event-ttl=3h')
      .replace('- --secure-port', '- --v=4\n        - --secure-port')

    const { text: removed } = apply({}, edited, edit)

    expect(['event-ttl', 'v', 'allow-privileged'].map((name) => flag(removed, name))).toEqual([
      '3h',
      '4',
      'true',
    ])
  })

  test('does not keep a plugin that was only declared before', () => {
    const other = { apiServer: { extraArgs: [{ name: 'enable-admission-plugins', value: 'Other' }] } }

    expect(flag(apply(other, `${text}\n`, edit).text, 'enable-admission-plugins')).toBe(
      'NodeRestriction,Other',
    )
  })

  test('says where its component reports its health', () => {
    expect(probeUrlIn(manifest('etcd'), 'etcd')).toBe('http://127.0.0.1:2381/readyz')
  })
})

test("kubeadm-config gets the settings, and later the administrator's values again", () => {
  const own = configurationWith({
    apiServer: { certSANs: ['x'], extraArgs: [{ name: 'event-ttl', value: '9h' }] },
  })

  const { configuration, edits } = withChanges(own, {}, { [api]: changeFor(declared) })

  const asKubeadmReads = parse(writeClusterConfiguration(configuration), { version: '1.1' })
  expect(asKubeadmReads.apiServer).toMatchObject({
    extraArgs: [
      { name: 'allow-privileged', value: 'false' },
      { name: 'event-ttl', value: '2h' },
      { name: 'enable-admission-plugins', value: 'NodeRestriction,AlwaysPullImages' },
    ],
    extraEnvs: [{ name: 'WORD', value: 'on' }],
    extraVolumes: [{ name: 'extra' }],
  })
  expect(withChanges(asKubeadmReads, edits, {})).toEqual({ configuration: own, edits: {} })
})

test("kube-proxy's fields get their former values back, also after kubeadm has respelt them", () => {
  const own = { mode: 'nftables', nftables: { syncPeriod: '0s', masqueradeAll: false } }
  const fields = { nftables: { syncPeriod: '1m' }, featureGates: { A: true } }

  const { next, former } = withProxyFields(JSON.stringify(own), undefined, fields)
  const later = next.replace('1m', '1m0s').replace('masqueradeAll: false', 'masqueradeAll: true')

  expect(parse(next)).toEqual({ ...own, ...fields, nftables: { syncPeriod: '1m', masqueradeAll: false } })
  expect(parse(withProxyFields(later, { digest: '', fields, former }, {}).next)).toEqual({
    mode: 'nftables',
    nftables: { syncPeriod: '0s', masqueradeAll: true },
  })
})

test('after an interrupted change, kube-proxy goes back to the fields that last worked', () => {
  const own = { mode: 'nftables', oomScoreAdj: 1 }
  const [proven, fields] = [{ oomScoreAdj: 2 }, { oomScoreAdj: 3, nodePortAddresses: ['nonsense'] }]
  const { next, former } = withProxyFields(JSON.stringify(own), undefined, fields)
  const trial = { digest: '', fields, former }
  const stored = recordedFormat.write({ kubeProxy: { ...trial, proven } })

  const later = lastWorking(next, recordedFormat.parse(stored, 'record').kubeProxy)
  const first = lastWorking(next, trial)

  expect(parse(later.text)).toEqual({ ...own, ...proven })
  expect(later.recorded).toEqual({
    digest: kubeProxyDigest(proven),
    fields: proven,
    former: { oomScoreAdj: 1 },
  })
  expect([parse(first.text), first.recorded]).toEqual([own, undefined])
  expect(lastWorking(later.text, later.recorded)).toEqual(later)
})

test("kubelet's command gets the flags once, and systemd expands nothing in them", () => {
  const unit =
    '# /lib/kubelet.service\nExecStart=/bin/kubelet\n\n# /lib/10.conf\nExecStart=\nExecStart=/bin/kubelet \\\n$ARGS\n'
  const flags = { a: '5% "$X" \\' }

  const { path, content } = kubeletFlagsDropIn(unit, flags)

  expect(content).toContain('\nExecStart=/bin/kubelet  $ARGS "--a=5%% \\"$$X\\" \\\\"\n')
  expect(kubeletFlagsDropIn(`${unit}\n# ${path}\n${content}`, flags).content).toBe(content)
})

test('a containerd that an earlier release installed learns where registries are', () => {
  const earlier = containerdConfig('systemd').replace(/.*\.registry\]\n.*\n/, '')

  expect(readsRegistriesFolder(earlier)).toBe(false)
  expect(readsRegistriesFolder(withRegistriesFolder(earlier) ?? '')).toBe(true)
  expect(withRegistriesFolder(containerdConfig('systemd'))).toBeUndefined()
})

test("kubelet's log tells which component it has not admitted, and why", () => {
  const line = (pod: string) =>
    `I0102 03:04:05.6 7 predicate.go:1] "Failed to admit pod, unexpected error" pod="${pod}" err="no room for pods"`
  const log = [line('shop/etcd-0'), line('kube-system/kube-scheduler-a')].join('\n')

  expect(rejectionIn(log, ['etcd', 'kube-scheduler'])).toMatch(/kube-scheduler: no room for pods$/)
  expect(rejectionIn(log, ['etcd'])).toBeUndefined()
})

test.each<[string, string[]]>([
  ['/etc/kubernetes/pki/webhook.crt', [api]],
  ['/etc/kubernetes/pki/etcd/crl', ['etcd', api]],
  ['/etc/default/kubelet', ['kubelet']],
  ['/etc/sysconfig/kubelet', ['kubelet']],
  ['/usr/lib/systemd/system/kubelet.service.d/30-own.conf', ['kubelet']],
  [kubeletFlagsFile, ['kubelet']],
  ['/etc/motd', []],
])('a change of %s restarts %j', (path, expected) => {
  const pods = (['etcd', api, 'kube-scheduler'] as const).filter((one) => isMounted(manifest(one), path))

  expect([...pods, ...(isKubeletFile(path) ? ['kubelet'] : [])]).toEqual(expected)
})

test("Holdfast's own files restart no pod that merely mounts them", () => {
  const settings: GroupSettings = {
    files: [{ path: '/etc/own', content: '' }],
    kubelet: { maxPods: 9 },
    registries: [{ name: 'docker.io' }],
    sysctls: { 'vm.swappiness': '1' },
  }

  expect(declaredPaths(machineFiles({ settings, texts: {} }, {} as never))).toEqual(['/etc/own'])
})
