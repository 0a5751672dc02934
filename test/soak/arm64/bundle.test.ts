import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { basename, join, relative } from 'node:path'
import { execa } from 'execa'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parseTaskResponse, taskNodeFlags, taskVersion } from '../../../src/agent/tasks/protocol.ts'
import { bundleAgent } from '../../../src/assets/agent-bundle.ts'
import { bundleAssets } from '../../../src/assets/bundle.ts'
import { binariesRoot } from '../../../src/assets/debian/binaries.ts'
import { fetchAssets } from '../../../src/assets/fetch.ts'
import { nodeImageRecipe } from '../../../src/assets/fleet.ts'
import { type ListedAsset, listAssets } from '../../../src/assets/list.ts'
import { obtain } from '../../../src/assets/recipe.ts'
import { componentVersions, machineNode } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { gatewayArchive } from '../../../src/clouds/gateway-archive.ts'
import { base, project } from '../../e2e/support/place.ts'
import { arm64Cache, arm64Context, emulate, isEmulated, nodeLibraries } from './emulator.ts'

/* The Go programs are cross-compiled from the pinned modules. Node is npm's, and the others are Debian's. */

const versions = componentVersions(kubernetes.defaultVersion, 'arm64')
const dir = join(base, 'arm64-bundle')
const elfMachineArm64 = 183
/** The first run compiles Kubernetes. */
const buildTimeoutMs = 2 * 3_600_000

/** Arguments, what the program must print, and its exit code if that is not 0. */
type Start = [words: string[], output: string, exitCode?: number]

const ofKubernetes: Start = [['--version'], `Kubernetes v${versions.kubernetes}`]
const ofCni: Start = [[], `plugin v${versions.cni}`]
/** qemu has no netfilter sockets. nft and conntrack open one before they read their arguments, and get no further. */
const ofNft: Start = [['--version'], 'Unable to initialize Netlink socket: Protocol not supported', 3]
const ofConntrack: Start = [['--version'], "(conntrack-tools): Can't open handler", expect.any(Number)]

/** By file name. A program that is missing here fails its test. */
const starts: Record<string, Start> = {
  'kube-apiserver': ofKubernetes,
  'kube-controller-manager': ofKubernetes,
  'kube-scheduler': ofKubernetes,
  'kube-proxy': ofKubernetes,
  kubelet: ofKubernetes,
  kubeadm: [['version'], 'Platform:"linux/arm64"'],
  kubectl: [['version', '--client'], `v${versions.kubernetes}`],
  etcd: [['--version'], `etcd Version: ${versions.etcd}`],
  etcdctl: [['version'], versions.etcd],
  etcdutl: [['version'], versions.etcd],
  coredns: [['-version'], `CoreDNS-${versions.coredns}`],
  'metrics-server': [['--help'], '--kubelet-insecure-tls'],
  containerd: [['--version'], `v${versions.containerd}`],
  'containerd-shim-runc-v2': [['-v'], `v${versions.containerd}`],
  ctr: [['--version'], `v${versions.containerd}`],
  runc: [['--version'], `runc version ${versions.runc}`],
  bridge: ofCni,
  'host-local': ofCni,
  loopback: ofCni,
  portmap: ofCni,
  ptp: ofCni,
  probe: [['resolve', '127.0.0.1'], '127.0.0.1'],
  node: [['--print', 'process.version + process.arch'], `v${machineNode.version}arm64`],
  haproxy: [['-v'], 'HAProxy version'],
  keepalived: [['--version'], 'Keepalived v'],
  nginx: [['-v'], 'nginx version'],
  nft: ofNft,
  'nft.old': ofNft,
  conntrack: ofConntrack,
  bash: [['-c', 'echo $HOSTTYPE'], 'aarch64'],
  dash: [['-c', 'echo $((6 * 7))'], '42'],
  busybox: [['uname', '-m'], 'aarch64'],
  catatonit: [['-V'], 'catatonit'],
  pause: [['-V'], 'catatonit'],
}

const ofPrograms = ['bin', 'cni', 'containerd', 'coredns', 'etcd', 'kubernetes', 'runc']
const ofDebian = ['busybox', 'haproxy', 'nft', 'pause', 'proxy-tools']
const ofImages = ['busybox', 'images', 'metrics-server', 'probe']

let listed: ListedAsset[]
let bundled: string[]

const folderOf = (name: string): string => join(listed.find((one) => one.name === name).path, 'files')

const filesIn = (folder: string): string[] =>
  readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))

/** Checks the architecture of every ELF file. @returns the paths in `root` of those that are not libraries */
function programsIn(root: string): string[] {
  return filesIn(root).flatMap((file) => {
    const content = readFileSync(file)
    if (content.toString('latin1', 0, 4) !== '\x7fELF') return []
    expect(content.readUInt16LE(18), file).toBe(elfMachineArm64)
    return /\.so(\.|$)/.test(basename(file)) ? [] : [`/${relative(root, file)}`]
  })
}

async function expectStart(root: string, command: string[], [words, output, code = 0]: Start): Promise<void> {
  const { exitCode, all } = await emulate(root, [...command, ...words])
  expect
    .soft({ exitCode, all }, command.join(' '))
    .toEqual({ exitCode: code, all: expect.stringContaining(output) })
}

/** The root has nothing else, so this also shows that no library is missing. */
async function startAll(root: string): Promise<void> {
  const programs = programsIn(root)
  expect(programs, root).not.toEqual([])
  for (const program of programs) {
    expect(Object.keys(starts)).toContain(basename(program))
    const loader = program.startsWith('/opt/nft/') ? ['/opt/nft/ld.so', '--library-path', '/opt/nft'] : []
    await expectStart(root, [...loader, program], starts[basename(program)])
  }
}

async function unpack(archive: string): Promise<string> {
  const folder = mkdtempSync(join(dir, `${basename(archive)}-`))
  await execa('tar', ['-xf', archive, '-C', folder])
  return folder
}

/** Checks the platform that an OCI archive declares. @returns its root directory */
async function unpackImage(archive: string): Promise<string> {
  const layout = await unpack(archive)
  const blob = ({ digest }): string => join(layout, 'blobs', ...digest.split(':'))
  const read = (file: string) => JSON.parse(readFileSync(file, 'utf8'))
  const { manifests } = read(join(layout, 'index.json'))
  const { config, layers } = read(blob(manifests[0]))
  for (const declared of [...manifests.map(({ platform }) => platform), read(blob(config))])
    expect(declared, archive).toMatchObject({ os: 'linux', architecture: 'arm64' })
  expect(layers).toHaveLength(1)
  return unpack(blob(layers[0]))
}

describe.runIf(isEmulated)('an arm64 bundle', () => {
  beforeAll(async () => {
    mkdirSync(dir, { recursive: true })
    const file = join(dir, 'bundle.tar')
    const wanted = {
      kubernetesVersion: versions.kubernetes,
      architecture: 'arm64',
      sites: false,
      report: () => {},
    } as const
    const { bundle } = await bundleAssets({ ...wanted, cache: arm64Cache, file })
    bundled = bundle.assets.map(({ name }) => name)
    const offline = { ...wanted, cache: join(dir, 'cache') }
    await fetchAssets({ ...offline, bundle: file })
    listed = await listAssets(offline)
  }, buildTimeoutMs)
  afterAll(() => rmSync(dir, { recursive: true, force: true }))

  test('fills an empty cache, and holds nothing else but kubectl for the workstation', () => {
    const names = (some: ListedAsset[]): string[] => some.map(({ name }) => name).sort()

    expect(names(listed.filter(({ source }) => source !== 'bundle'))).toEqual(['bin', 'images'])
    expect(bundled.filter((name) => !names(listed).includes(name))).toEqual(['kubectl-linux'])
    expect(names(listed)).toEqual([...new Set([...ofPrograms, ...ofDebian, ...ofImages, 'node'])].sort())
  })

  test.each(ofPrograms)('the static binaries of %s start', (name) => startAll(folderOf(name)))

  test.each(ofDebian)("Debian's binaries in %s start", (name) => startAll(binariesRoot(folderOf(name))))

  test.each(ofImages)('the binaries in the image archives of %s start', async (name) => {
    const archives = filesIn(folderOf(name)).filter((file) => file.endsWith('.tar'))

    expect(archives).not.toEqual([])
    for (const archive of archives) await startAll(await unpackImage(archive))
  })

  test('the scripts in the images find their interpreters', async () => {
    const rootOf = (name: string) => unpackImage(join(folderOf('images'), `${name}.tar`))

    await expectStart(await rootOf('pause'), ['/pause'], [['-v'], 'catatonit'])
    await expectStart(await rootOf('kube-proxy'), ['nft'], ofNft)
  })

  test('etcd stores a key, and its snapshot is valid', async () => {
    const root = await unpackImage(join(folderOf('images'), 'etcd.tar'))
    cpSync(join(binariesRoot(folderOf('busybox')), 'bin/busybox'), join(root, 'sh'))
    const script = `
      url=http://127.0.0.1:2379
      etcd --data-dir=/var/lib/etcd --listen-client-urls=$url --advertise-client-urls=$url \\
        --listen-peer-urls=http://127.0.0.1:2380 --log-level=error &
      export ETCDCTL_DIAL_TIMEOUT=300s ETCDCTL_COMMAND_TIMEOUT=300s
      etcdctl put greeting hello
      etcdctl snapshot save /tmp/snapshot
      etcdutl snapshot status /tmp/snapshot --write-out=json
      etcdctl get greeting`

    const { stdout, all } = await emulate(root, ['/sh', '-ec', script])

    expect(stdout, all).toMatch(/"revision":2,.*\ngreeting\nhello$/)
  })

  test('Node.js runs a task of the agent', async () => {
    const root = join(dir, 'agent')
    cpSync(await nodeLibraries(), root, { recursive: true })
    cpSync(folderOf('node'), root, { recursive: true })
    const agent = await bundleAgent(join(project, 'src/control-plane/kubeadm/agent/main.ts'), dir)
    cpSync(agent.path, join(root, 'agent.cjs'))
    await startAll(root)

    const words = ['/node', ...taskNodeFlags, '/agent.cjs', 'hello', String(taskVersion)]
    const { stdout, all } = await emulate(root, words, { input: 'null' })

    expect(parseTaskResponse(stdout, all)).toMatchObject({
      answer: { tasks: expect.arrayContaining(['backup']) },
    })
  })

  test("keepalived, nginx and the fleet loop's image, which bundles omit, start too", async () => {
    const context = await arm64Context()

    await startAll(await unpack(await gatewayArchive('arm64', context)))
    const image = await obtain(nodeImageRecipe('arm64', context), context)
    await startAll(await unpackImage(join(image.dir, 'image.tar')))
  })
})
