import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { decisiveLine } from '../../agent/settings/last-words.ts'
import { inBatches } from '../../common/batches.ts'
import { messageOf, type Problem } from '../../common/errors.ts'
import { error, warning, withoutRepeats } from '../../common/problems.ts'
import { HostCommandError } from '../../exec/host.ts'
import { localHost } from '../../exec/local.ts'
import { kubeletDropIn } from '../../settings/kubelet.ts'
import { versionFault } from '../../spec/kubernetes-version.ts'
import { nearest } from '../../spec/nearest.ts'
import { kubeProxySettings } from '../../spec/settings/of-group.ts'
import { type Arg, COMPONENT_FIELDS, COMPONENTS } from '../../spec/settings/types.ts'
import { settingsProblems } from '../../spec/settings/validate.ts'
import type { Declaration } from '../../spec/types.ts'
import type { Operation } from '../operation.ts'

/** Something that a real program can judge without starting. */
type Question = { path: string } & ({ program: string; flag: Arg } | { document: object })

const atOnce = 4
const timeoutMs = 30_000

/**
 * Lets the components' own programs judge flags, feature gates and fields. Each parses its flags, prints its version
 * and ends, so this finds unknown names and values of the wrong type, but not flags that contradict each other.
 * Settings that are in use are judged too, because a new version may have dropped a flag.
 * @param isNew the settings have changed, so it is worth a warning if they cannot be judged
 */
export async function askPrograms(
  operation: Operation,
  declaration: Declaration,
  { isNew }: { isNew: boolean },
): Promise<Problem[]> {
  const questions = questionsOf(declaration)
  // A program must not get a flag that was refused.
  if (questions.length === 0 || settingsProblems(declaration).some(({ severity }) => severity === 'error'))
    return []
  const version = declaration.cluster.spec.kubernetesVersion
  const unchecked = (why: string): Problem[] =>
    isNew
      ? [
          warning(
            'cluster.spec',
            `flags and fields were not checked, because ${why}`,
            'A wrong one stops the update at the first machine.',
          ),
        ]
      : []
  if (process.platform !== 'linux') return unchecked("Kubernetes' programs need Linux")
  if (versionFault(version)) return unchecked(`Holdfast has no programs of Kubernetes ${version}`)
  const folders = await programsOf(operation, version).catch(messageOf)
  if (typeof folders === 'string') return unchecked(`Kubernetes' programs are missing: ${folders}`)
  const pathOf = (program: string): string =>
    join(program === 'etcd' ? folders.etcd : folders.kubernetes, program)
  const answers = await inBatches(questions, atOnce, async (question) => {
    const found =
      'flag' in question
        ? await judgeFlag(pathOf(question.program), question.flag)
        : await judgeDocument(pathOf('kubeadm'), question.document, version)
    const who = 'flag' in question ? question.program : 'kubeadm'
    return found
      ? [error(question.path, `${who} of Kubernetes ${version} refuses it: ${found.words}`, found.remedy)]
      : []
  })
  return withoutRepeats(answers.flat())
}

function questionsOf({ cluster, groups }: Declaration): Question[] {
  const { spec } = cluster
  const flags = (program: string, path: string, args: readonly Arg[] = []): Question[] =>
    args.map((flag, index) => ({ program, flag, path: `${path}[${index}]` }))
  const holders = [
    { root: 'cluster.spec', own: spec },
    ...groups.map((group, index) => ({ root: `groups[${index}].spec`, own: group.spec })),
  ]
  const kubeProxy = {
    ...kubeProxySettings(cluster),
    apiVersion: 'kubeproxy.config.k8s.io/v1alpha1',
    kind: 'KubeProxyConfiguration',
  }
  return [
    ...COMPONENT_FIELDS.flatMap((field) =>
      flags(COMPONENTS[field], `cluster.spec.${field}.extraArgs`, spec[field]?.extraArgs),
    ),
    ...flags('etcd', 'cluster.spec.etcd.extraArgs', spec.etcd.extraArgs),
    ...Object.entries(spec.featureGates ?? {}).map(([gate, isOn]) => ({
      program: COMPONENTS.apiServer,
      flag: { name: 'feature-gates', value: `${gate}=${isOn}` },
      path: `cluster.spec.featureGates.${gate}`,
    })),
    ...(spec.kubeProxy ? [{ document: kubeProxy, path: 'cluster.spec.kubeProxy' }] : []),
    ...holders.flatMap(({ root, own }) => {
      const document = kubeletDropIn({ kubelet: own.kubelet })
      return [
        ...flags('kubelet', `${root}.kubeletExtraArgs`, own.kubeletExtraArgs),
        ...(document ? [{ document, path: `${root}.kubelet` }] : []),
      ]
    }),
  ]
}

/** For this computer's processor. Local clusters need the same ones anyway. */
async function programsOf(
  { home, report, stop }: Operation,
  version: string,
): Promise<Record<'kubernetes' | 'etcd', string>> {
  const [{ assetContext }, { obtain }, { etcdRecipe, kubernetesRecipe }, { componentVersions }] =
    await Promise.all([
      import('../../assets/resolve.ts'),
      import('../../assets/recipe.ts'),
      import('../../assets/catalog.ts'),
      import('../../assets/versions.ts'),
    ])
  const [context, versions] = [
    await assetContext({ cache: home.cache, report, stop }),
    componentVersions(version),
  ]
  const kubernetes = await obtain(kubernetesRecipe(versions), context)
  return { kubernetes: kubernetes.dir, etcd: (await obtain(etcdRecipe(versions), context)).dir }
}

interface Refusal {
  words: string
  remedy: string
}

/** @returns what it wrote, if it ended with an error of its own */
async function complaintOf(words: readonly [string, ...string[]]): Promise<string | undefined> {
  try {
    await localHost().run(words, { timeoutMs })
    return undefined
  } catch (failure) {
    if (failure instanceof HostCommandError && failure.exitStatus !== undefined) return failure.stderr
    throw failure
  }
}

async function judgeFlag(program: string, { name, value }: Arg): Promise<Refusal | undefined> {
  const complaint = await complaintOf([program, `--${name}=${value}`, '--version'])
  if (complaint === undefined) return undefined
  const words = decisiveLine(complaint.split('\n')).replace(/^Error: |^failed to parse kubelet flag: /, '')
  const { stdout, stderr } = await localHost().run([program, '--help'], { timeoutMs })
  const [, gate] = /unrecognized feature gate: (\w+)/.exec(words) ?? []
  const known = [
    ...`${stdout}${stderr}`.matchAll(gate ? /(\w+)=true\|false/g : /^ +(?:-\w, )?--([\w-]+)/gm),
  ].map(([, one = '']) => one)
  const meant = gate || !known.includes(name) ? nearest(gate ?? name, known) : undefined
  return { words, remedy: meant ? `Did you mean ${meant}?` : 'Correct it, or remove it.' }
}

async function judgeDocument(
  kubeadm: string,
  document: object,
  version: string,
): Promise<Refusal | undefined> {
  const folder = await mkdtemp(join(tmpdir(), 'holdfast-settings-'))
  const file = join(folder, 'kubeadm.yaml')
  // With these, kubeadm needs neither a default route nor a container runtime.
  const apiVersion = 'kubeadm.k8s.io/v1beta4'
  const own = [
    {
      apiVersion,
      kind: 'InitConfiguration',
      localAPIEndpoint: { advertiseAddress: '192.0.2.1' },
      nodeRegistration: { name: 'node', criSocket: 'unix:///none' },
    },
    { apiVersion, kind: 'ClusterConfiguration', kubernetesVersion: `v${version}` },
  ]
  try {
    await writeFile(file, [...own, document].map((one) => JSON.stringify(one)).join('\n---\n'))
    const complaint = await complaintOf([kubeadm, 'config', 'validate', `--config=${file}`])
    const words =
      complaint &&
      (/\}: (?:strict decoding error: |json: )?(.*)/.exec(complaint)?.[1] ?? complaint.split('\n')[0])
    return words
      ? { words, remedy: "Compare it with the component's reference on kubernetes.io." }
      : undefined
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}
