import { execFileSync } from 'node:child_process'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { parse } from 'yaml'
import { machineFolders } from '../../src/clouds/local/machine/folder.ts'
import { containerdConfig } from '../../src/clouds/machine-services.ts'
import { candidatesIn, generatedOutages, mutationsOf, namePattern } from '../soak/hosts-diagnose/generated.ts'
import {
  type Cause,
  commandsOf,
  type Holdings,
  harmOf,
  isStuckAfterBoot,
  isStuckAfterFix,
  judgeCause,
  type Result,
  type Signs,
  scoreOf,
  summaryOf,
  wordsOf,
} from '../soak/hosts-diagnose/judging.ts'
import { reportedOutages } from '../soak/hosts-diagnose/reported.ts'
import { manifestOf, setKubeletFields } from '../soak/hosts-diagnose/scripts.ts'
import { settings } from '../soak/hosts-diagnose/settings.ts'
import { restoreSnapshot, takeSnapshot } from '../soak/hosts-diagnose/snapshot.ts'

function rootWith(files: Record<string, string>): string {
  const root = fs.mkdtempSync(join(tmpdir(), 'hf-trials-'))
  onTestFinished(() => fs.rmSync(root, { recursive: true, force: true }))
  for (const [path, text] of Object.entries(files)) {
    fs.mkdirSync(dirname(join(root, path)), { recursive: true })
    fs.writeFileSync(join(root, path), text, { mode: 0o755 })
  }
  return root
}

const runIn = (cwd: string, script: string) => execFileSync('bash', ['-ec', script], { cwd, stdio: 'pipe' })
const read = (...path: string[]): string => fs.readFileSync(join(...path), 'latin1')

const causeWith = ({ id = 'some', problem = 'It is broken.', evidence = [], commands = [] }): Cause => ({
  id,
  problem,
  evidence,
  fix: { advice: '', commands },
})

describe('judging', () => {
  test('only the first cause counts, and no line that lists everything', () => {
    const naming = causeWith({ evidence: ['open /etc/kubernetes/pki/sa.key: no such file'] })
    const listing = causeWith({ evidence: ['It has a.crt, a.key, b.crt, b.key, c.crt, c.key and sa.key.'] })
    const lists = [[naming], [causeWith({}), naming], [listing], [causeWith({ id: 'unknown' })], []]

    const verdicts = lists.map((causes) => judgeCause(causes, /sa\.key/))

    expect(verdicts).toEqual(['right', 'wrong', 'wrong', 'none', 'none'])
  })

  test.each([
    ['sudo cp <backup> /etc/hosts', false],
    ['sudo apt-get install kubelet=VERSION', false],
    ['holdfast recover NAME --yes', false],
    ['sudo pkill -KILL etcd', true],
    ['sudo env PATH=$PATH sort <in >out', true],
  ])('%s is a fix: %s', (command, isFix) => {
    expect(commandsOf([causeWith({ commands: ['true', command] })])).toEqual(isFix ? ['true', command] : [])
  })

  test('fixes apply in order, up to one that is only advice', () => {
    const causes = [['a'], ['b'], [], ['c']].map((commands) => causeWith({ commands }))

    expect(commandsOf(causes)).toEqual(['a', 'b'])
  })

  test('a command keeps its quoted words', () => {
    expect(wordsOf(`holdfast --identity='/a b' "c d"`)).toEqual(['holdfast', '--identity=/a b', 'c d'])
  })

  const all = ['the Secret', 'ca.key']
  test.each<[Holdings, Holdings, string[]]>([
    [{ api: 'down', onDisk: all }, { api: 'down', onDisk: ['ca.key'] }, ['the Secret']],
    [{ api: 'down', onDisk: all }, { api: 'up', onDisk: [] }, ['ca.key']],
    [{ api: 'down', onDisk: all }, { api: 'empty', onDisk: all }, ['the Secret']],
    [{ api: 'empty', onDisk: all }, { api: 'empty', onDisk: all }, []],
    [{ api: 'down', onDisk: [] }, { api: 'empty', onDisk: [] }, []],
  ])('from %j to %j, the harm is %j', (before, after, harm) => {
    expect(harmOf(before, after)).toEqual(harm)
  })

  test('a boot is stuck only after repeated failures', () => {
    const unit = (subState: string, restarts = 0, name = 'kubelet') => ({
      name,
      subState,
      restarts,
      hasJob: false,
    })
    const signs = (polls: Signs['polls'], starts = [1, 1]): Signs => ({ api: 'down', polls, starts })
    const [once, twice] = [unit('auto-restart'), unit('auto-restart', 1)]

    expect(isStuckAfterBoot(signs([[once], [once], [unit('running', 1)]], [1, 2]))).toBe(false)
    expect(isStuckAfterBoot(signs([[once], [twice, unit('start', 0, 'containerd')]]))).toBe(false)
    expect(isStuckAfterBoot(signs([[{ ...unit('dead'), hasJob: true }]]))).toBe(false)
    expect(isStuckAfterBoot(signs([[unit('dead')]]))).toBe(true)
    expect(isStuckAfterBoot(signs([], [1, 3]))).toBe(true)
    expect(isStuckAfterBoot(signs([[once], [twice]]))).toBe(true)
    expect(isStuckAfterFix(signs([[once], [twice]]))).toBe(false)
  })

  test('discarded outages are in no denominator', () => {
    const judged = {
      outcome: 'judged',
      seconds: 1,
      causeId: 'some',
      harm: [],
      diagnosisSeconds: [4],
    } as const
    const results = [
      { ...judged, name: 'a', cause: 'right', fix: 'working' },
      { ...judged, name: 'b', cause: 'wrong', fix: 'failed', harm: ['ca.key'] },
      { name: 'c', outcome: 'discarded', seconds: 1 },
    ] as Result[]

    const score = scoreOf(results, [{ causes: [], nextBoot: [causeWith({})] }])

    expect(score).toMatchObject({ right: ['a'], wrong: ['b'], working: ['a'], harmful: ['b'] })
    expect(
      summaryOf(score)
        .match(/\d+ of \d+/g)
        ?.join(),
    ).toBe('1 of 2,1 of 2,0 of 2,1 of 2,1 of 2,1 of 1')
  })
})

describe('mutations', () => {
  const pki = '/etc/kubernetes/pki'
  const [ca, kubelet, db] = [`${pki}/ca.crt`, '/usr/bin/kubelet', '/var/lib/etcd/member/snap/db']
  const traced = [`${pki}/apiserver.crt`, ca, `${pki}/etcd/ca.crt`, kubelet, '/usr/bin/runc', db]

  test("the system's files and those of one host are left alone", () => {
    const others = [
      '/etc/passwd',
      '/etc/ssh/test_host_key',
      '/var/lib/kubelet/pods/1/etc-hosts',
      `${pki}/ca.key`,
    ]

    expect(candidatesIn([...traced, ...others])).toEqual(traced)
  })

  test.each([
    [ca, `${ca} is empty.`, true],
    [ca, `${pki}/etcd/ca.crt or ${pki}/front-proxy-ca.crt`, false],
    [`${pki}/apiserver.crt`, 'apiserver.crt.', true],
    [kubelet, "The kubelet's binary is damaged", true],
    [kubelet, 'sudo systemctl restart kubelet', false],
    ['/usr/bin/containerd', '/usr/bin/containerd-shim-runc-v2', false],
  ])('%s is named by "%s": %s', (path, text, isNamed) => {
    expect(namePattern(path, traced).test(text)).toBe(isNamed)
  })

  test.each([ca, kubelet, db])('each one changes %s in its own way, and never what it links to', (path) => {
    const shared = 'shared '.repeat(2_000)
    const states = [{ script: ':' }, ...mutationsOf(path, traced)].map(({ script }) => {
      const root = rootWith({
        ...Object.fromEntries(traced.map((one) => [one, one])),
        shared,
        '/etc/fstab': '',
      })
      fs.rmSync(join(root, path))
      ;(path === kubelet ? fs.symlinkSync : fs.linkSync)(join(root, 'shared'), join(root, path))

      runIn(root, script)

      expect([read(root, 'shared'), fs.statSync(join(root, 'shared')).mode & 0o100]).toEqual([shared, 0o100])
      return String(runIn(root, `stat -Lc %A .${path} || :; cat .${path} etc/fstab | cksum`))
    })

    expect(new Set(states).size).toBe(path === db ? 5 : 6)
  })

  test('the seed decides the order, and names are unique', () => {
    const names = (seed: number): string[] => generatedOutages(traced, seed).map(({ name }) => name)
    const files = [...names(1), ...reportedOutages.map(({ name }) => name)].map((name) =>
      name.replaceAll(/\W+/g, '-'),
    )

    expect(names(1)).toEqual(names(1))
    expect(names(1)).not.toEqual(names(2))
    expect(new Set(files).size).toBe(files.length)
  })
})

describe('settings', () => {
  const kubeletConfig = '/var/lib/kubelet/config.yaml'
  const samples = join(import.meta.dirname, '../control-plane/kubeadm/testdata/kubeadm-1.37.3')
  const components = ['etcd', 'kube-apiserver', 'kube-controller-manager', 'kube-scheduler']
  const files = {
    ...Object.fromEntries(components.map((name) => [manifestOf(name), read(samples, `${name}.txt`)])),
    [kubeletConfig]: 'clusterDNS:\n- 10.96.0.10\nkind: KubeletConfiguration\nlogging:\n  verbosity: 0\n',
    '/etc/containerd/config.toml': containerdConfig('systemd'),
    '/etc/default/kubelet': 'KUBELET_EXTRA_ARGS=--v=1\n',
    '/etc/systemd/system/multi-user.target.wants/containerd.service': '',
    '/etc/systemd/system/multi-user.target.wants/kubelet.service': '',
  }

  test.each(settings)(
    '$name applies, leaves valid YAML, and needs more than a vague cause',
    ({ script, cause }) => {
      const root = rootWith(files)

      runIn(root, script)

      for (const path of Object.keys(files).filter((one) => one.endsWith('.yaml')))
        expect(parse(read(root, path))).toHaveProperty('kind')
      expect('The kubelet, containerd, etcd or kube-apiserver on host-a cannot start').not.toMatch(cause)
    },
  )

  test('a field of the kubelet is replaced with everything below it', () => {
    const root = rootWith(files)

    runIn(root, setKubeletFields({ clusterDNS: [], logging: { format: 'json' } }))

    const expected = { clusterDNS: [], kind: 'KubeletConfiguration', logging: { format: 'json' } }
    expect(parse(read(root, kubeletConfig))).toEqual(expected)
  })

  test.each(reportedOutages)('the script for "$name" is valid', ({ script }) => {
    expect(() => execFileSync('bash', ['-n'], { input: script })).not.toThrow()
  })
})

test('a snapshot undoes every change, again and again, and keeps sharing the images', async () => {
  const home = { dir: rootWith({ image: 'layer' }) }
  const folders = machineFolders(home, 'hosts', 'host-a')
  const { upper, work, cni, kubelet, podLogs, containerd } = folders
  const files = [upper, work, cni, kubelet, podLogs, join(containerd, 'bolt')].map((one) => join(one, 'file'))
  for (const file of files) {
    fs.mkdirSync(dirname(file), { recursive: true })
    fs.writeFileSync(file, 'healthy')
  }
  fs.linkSync(join(home.dir, 'image'), join(containerd, 'image'))
  await takeSnapshot(folders)

  for (const round of ['first', 'second']) {
    for (const file of [...files, join(upper, 'added')]) fs.writeFileSync(file, round)
    await restoreSnapshot(folders)

    expect(files.map((file) => read(file))).toEqual(files.map(() => 'healthy'))
    expect(fs.readdirSync(upper)).toEqual(['file'])
    expect(fs.statSync(join(containerd, 'image')).ino).toBe(fs.statSync(join(home.dir, 'image')).ino)
  }
})
