import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { execa } from 'execa'
import { etcdRecipe, kubernetesRecipe } from '../../../src/assets/catalog.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { closeFolder } from '../../../src/features/snapshots/open/folder.ts'
import { ensureClusterPki } from '../../../src/state/pki/cluster-pki.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { type Ran, testCli } from '../../cli/support.ts'
import { home } from '../../e2e/support/place.ts'
import { folderOf, startApi } from '../charts/support.ts'

const versions = componentVersions(kubernetes.defaultVersion)

/** etcd, an apiserver that encrypts Secrets, and the controllers, on loopback. No pod is scheduled. */
export async function startControlPlane(programs: { etcd?: string; apiserver?: string } = {}) {
  const cli = testCli()
  const dir = join(cli.cwd, 'live')
  mkdirSync(dir)
  const encryption = join(dir, 'encryption.json')
  const keys = [{ name: 'first', secret: randomBytes(32).toString('base64') }]
  const resources = [{ resources: ['secrets'], providers: [{ aescbc: { keys } }] }]
  writeFileSync(
    encryption,
    JSON.stringify({ apiVersion: 'apiserver.config.k8s.io/v1', kind: 'EncryptionConfiguration', resources }),
  )
  const flags = [`--encryption-provider-config=${encryption}`, '--event-ttl=40s']
  const bare = await startApi(dir, await ensureClusterPki(openMemoryStore(), 'try'), flags, programs)
  const binaries = await folderOf(kubernetesRecipe(versions))
  const controllers = programs.apiserver
    ? undefined
    : execa(
        join(binaries, 'kube-controller-manager'),
        [
          `--kubeconfig=${bare.kubeconfig}`,
          '--secure-port=0',
          '--leader-elect=false',
          `--root-ca-file=${join(dir, 'ca.crt')}`,
          `--service-account-private-key-file=${join(dir, 'sa.key')}`,
          '--kube-api-qps=200',
          '--pvclaimbinder-sync-period=2s',
        ],
        { reject: false, stdio: 'ignore', killSignal: 'SIGKILL' },
      )
  const env = { HOLDFAST_CACHE: home().cache, KUBECONFIG: bare.kubeconfig }
  const openFolders = (): string[] => {
    const parent = join(cli.home, 'open')
    return existsSync(parent)
      ? readdirSync(parent)
          .filter((name) => name !== 'lock')
          .map((name) => join(parent, name))
      : []
  }
  return {
    api: bare.api,
    etcd: bare.etcd,
    encryption,
    cli,
    env: { ...env, HOLDFAST_HOME: cli.home },
    openFolders,
    kubectl: async (words: string, input = ''): Promise<string> =>
      (
        await execa(join(binaries, 'kubectl'), [`--cache-dir=${join(dir, 'cache')}`, ...words.split(' ')], {
          input,
          env: { ...env, NO_PROXY: '*', no_proxy: '*' },
        })
      ).stdout,
    async save(name: string): Promise<string> {
      const file = join(cli.cwd, name)
      await execa(join(await folderOf(etcdRecipe(versions)), 'etcdctl'), [
        `--endpoints=${bare.etcd}`,
        'snapshot',
        'save',
        file,
      ])
      return file
    },
    /** `holdfast backup …`. What kubectl prints counts as its output. */
    async backup(...words: string[]): Promise<Ran> {
      let printed = ''
      const attach = async ([file, ...rest], own): Promise<number> => {
        const { all, exitCode } = await execa(file, rest, { env: own, reject: false, all: true })
        printed = all
        return exitCode
      }
      const ran = await cli.run(['backup', ...words], { env, attach } as never)
      return { ...ran, out: ran.out + printed }
    },
    async stop(): Promise<void> {
      controllers?.kill()
      await Promise.all([controllers, bare.stop(), ...openFolders().map(closeFolder)])
      cli.remove()
    },
  }
}
