/** Records that only fleets, existing hosts or interrupted commands leave behind. The release's own code writes them. */
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'

const door = {
  frontPort: 18080,
  port: 80,
  backends: [{ member: 'east', address: '192.0.2.10', port: 30080 }],
}
const file = { path: '/etc/motd', content: 'hello\n', mode: 0o644 }

/** By the name of the fixture: the module in 8892570d, the format that it exports, and a record with every field. */
export const sampleRecords: Record<string, [module: string, format: string, record: object]> = {
  undo: [
    'store/marks',
    'undoFormat',
    { backup: 'main-1', before: 'main-2', generations: { main: 2, events: 2 } },
  ],
  rebuilt: ['store/marks', 'rebuiltFormat', { isCurrent: true, sizeBytes: 4096, generations: { main: 2 } }],
  drill: [
    'store/marks',
    'drillFormat',
    { drill: 'partition', namespace: 'holdfast-drill-1', machines: ['a'], isStopped: true },
  ],
  'master-images': ['store/master-images', 'masterImagesFormat', { archives: ['engine.tar'] }],
  destination: [
    'backups/destination',
    'destinationFormat',
    {
      url: 's3://backups/holdfast',
      endpoint: 'https://s3.example.com',
      region: 'eu-west-1',
      accessKey: { accessKeyId: 'id', secretAccessKey: 'secret' },
    },
  ],
  host: [
    'clouds/hosts/settings',
    'settingsFormat',
    {
      node: 'host-a',
      address: '192.0.2.1',
      role: 'master',
      declaration: 'kind: Cluster\n',
      agentSha256: 'a'.repeat(64),
      hasAddons: true,
      backupKeys: ['age1example'],
      destination: '{}',
    },
  ],
  'settings-applied': [
    'clouds/hosts/agent/settings-draft',
    'appliedFormat',
    { files: { plain: [file], runtime: [], boot: [] }, sysctls: { 'vm.swappiness': '1' }, texts: { a: 'b' } },
  ],
  'settings-fingerprint': [
    'clouds/hosts/applied-settings',
    'fingerprintFormat',
    { fingerprint: { files: 'ab' } },
  ],
  'recorded-settings': [
    'clouds/hosts/look/recorded-settings',
    'recordedFormat',
    {
      controlPlane: { digest: 'ab', edits: {} },
      kubeProxy: { digest: 'cd', fields: { mode: 'nftables' }, former: { mode: '' }, proven: { mode: '' } },
    },
  ],
  edits: [
    'clouds/hosts/manifests/edit-manifest',
    'editsFormat',
    { files: [file.path], manifests: { etcd: { before: 'a', after: 'b' } } },
  ],
  'master-files': [
    'clouds/hosts/manifests/master-files',
    'masterFilesFormat',
    {
      name: 'host-a',
      address: '192.0.2.1',
      networks: ['192.0.2.0/24'],
      pods: { etcd: 'kind: Pod\n' },
      certificateNames: ['api.example.com'],
      files: [{ path: '/etc/kubernetes/audit.yaml', mode: 0o600, uid: 0, gid: 0, base64: 'YQ==' }],
    },
  ],
  conversion: [
    'clouds/hosts/steps/undo',
    'conversionFormat',
    {
      masters: ['host-a'],
      balancer: { kind: 'vip', address: '192.0.2.100' },
      isFinished: true,
      original: {
        endpoint: 'api.example.com',
        fields: { controlPlaneEndpoint: '192.0.2.1:6443', certSANs: ['a.example.com'], clusterState: 'new' },
        servers: { 'kube-proxy': 'https://192.0.2.1:6443' },
        nodes: {
          'host-a': { servers: { 'kubelet.conf': 'https://192.0.2.1:6443' }, endpointAddress: '192.0.2.1' },
        },
      },
    },
  ],
}

const application = `apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data, namespace: shop }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
`

/** Writes `records/` and `fleet-home/` into `target`. @param release the folder of an installed release */
export async function writeRecords(release: string, target: string): Promise<void> {
  const load = (path: string) => import(join(release, 'src', `${path}.ts`))
  await mkdir(join(target, 'records'))
  for (const [name, [module, format, record]] of Object.entries(sampleRecords))
    await writeFile(join(target, 'records', `${name}.json`), (await load(module))[format].write(record))

  const home = { dir: join(target, 'fleet-home') }
  const store = (await load('store/file')).openFileStore(join(home.dir, 'store'))
  const { objects } = (await load('fleet/read-app')).readManifests([{ text: application, file: 'shop.yaml' }])
  const exposed = [{ namespace: 'shop', service: 'web', port: door.port, frontPort: door.frontPort }]
  await (await load('fleet/records')).writeFleet(store, {
    ...{ name: 'shop', hub: 'hub', members: ['east', 'west'], drained: ['west'], downAfterMs: 15_000 },
    kubeconfigs: [{ member: 'west', path: '/srv/west.yaml', context: 'west', server: 'https://192.0.2.20' }],
    address: '192.0.2.100',
    dns: { zone: 'example.com', owner: 'owner' },
    apps: [{ name: 'web', clusters: 1, objects, exposed }],
  })
  await (await load('operations/fleet-upgrade/record')).writeTurn(store, 'shop', {
    cluster: 'west',
    isOwnDrain: true,
  })
  await (await load('agent/repair/record')).writeRepairs(store, 'east', {
    history: { machines: { 'nodes-a': 'restarted' }, groups: { nodes: { rounds: 1, before: ['nodes-b'] } } },
    revision: undefined,
  })
  await rm(join(home.dir, 'store', '.holdfast', 'write.lock'))
  const peers = [{ member: 'east', address: '192.0.2.2', port: 443 }]
  await (await load('clouds/local/records/fleets')).writeFleetNetwork(home, 'shop', {
    hub: 'hub',
    peers,
    doors: [door],
  })
}
