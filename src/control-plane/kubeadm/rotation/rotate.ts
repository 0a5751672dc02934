import type { RotatedKeys } from '../../../base/constants.ts'
import { once } from '../../../base/once.ts'
import type { HostNode } from '../../../core/plan/host-node.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { ConfigMap } from '../../../kube/api/objects.ts'
import { type CertificatePair, certificateInfo, issueCertificate } from '../../../state/pki/certificates.ts'
import { authoritiesIn, withAuthorities } from '../../../state/pki/kubeconfig.ts'
import type { RotationStage } from '../../../state/pki/rotation.ts'
import type { AuthorityName } from '../../../state/store/keys.ts'
import { forgetOldAuthorities, replaceOldTokens, restartMetricsServer } from '../../old-keys.ts'
import { renewCniTokens, restartDaemonSetPods } from '../../restart-daemonsets.ts'
import type { KeyRotation, RotationAction, RotationRunner, RotationTask } from '../../rotation.ts'
import { balancerIdentity, keyHistoryFile, kubeletPaths } from '../host/paths.ts'
import { readFiles } from '../host/read-files.ts'
import { nodesAuthority } from '../manifests/needed-files.ts'
import { configMapPath } from '../observe/observe.ts'
import { keyHistoryIn } from '../pki/key-history.ts'
import type { HostRotation } from '../pki/rotation-record.ts'
import {
  authorityFiles,
  newAuthorityIn,
  newRotationFiles,
  restartedBy,
  tokenKeyFiles,
} from '../pki/rotation-stages.ts'
import { joinedBundles, otherCasIn } from '../pki/trust.ts'
import { keepingPodsReady, restartKubelet } from '../steps/kubelet.ts'
import { restartMaster } from '../steps/restart-master.ts'
import { connected, type StepContext, waitingForApi } from '../steps/step-context.ts'
import { holdsKeys, observeRotation } from './observe.ts'
import { keyHolders, planRotation } from './plan.ts'

/** @param reconnect opens new clients. They cache their certificates, which stay valid for only one more stage. */
export function kubeadmRotation(context: StepContext, reconnect: () => StepContext): KeyRotation {
  return {
    async planRotation(keys) {
      const hosts = await observeRotation(context, keys)
      const { steps, problems } = planRotation(keys, hosts, context.cluster.spec.hosts ?? [])
      const holders = keyHolders(hosts)
      const recorded =
        steps[0]?.action === 'begin' ? undefined : holders.find((host) => host.rotation)?.rotation?.files
      const files = once(async () => recorded ?? newRotationFiles(keys, holders[0]?.texts ?? new Map()))
      const tasks = steps.flatMap(({ action, hosts: names }): RotationTask[] => {
        const nodes = names.flatMap((name) => hosts.find(({ node }) => node.name === name)?.node ?? [])
        const run = async ({ progress, step }: RotationRunner): Promise<void> =>
          runAction({ ...waitingForApi(reconnect()), progress }, step, {
            action,
            keys,
            nodes,
            files: await files(),
          })
        if (action === 'begin') return ['validate', { action, run }]
        return action === 'end' ? [{ action, run }] : [{ action, run }, 'validate']
      })
      return { steps: tasks, problems }
    },
    async purgeOldKeys(keys, api, isForeign) {
      const { host } = await context.readyMaster()
      const certificates = Object.values(authorityFiles).map((base) => `${base}.crt`)
      const texts = await readFiles(host, [keyHistoryFile, ...certificates])
      const { snapshotKeys, hasReplacedTokenKey } = keyHistoryIn(texts.get(keyHistoryFile))
      if (keys === 'ca' && (isForeign || snapshotKeys.length > 0))
        await publishCas(api, Object.fromEntries(texts), isForeign)
      if (keys === 'service-account-key' && (isForeign || hasReplacedTokenKey))
        await replaceOldTokens(api, await host.readFile(tokenKeyFiles.private))
    },
  }
}

interface PlannedAction extends Pick<HostRotation, 'files'> {
  action: RotationAction
  keys: RotatedKeys
  nodes: readonly HostNode[]
}

async function runAction(
  context: StepContext,
  step: RotationRunner['step'],
  { action, keys, nodes, files }: PlannedAction,
): Promise<void> {
  const hosts = nodes.map((node) => connected(context, node).host)
  async function onEach(
    title: string,
    run: (own: StepContext, node: HostNode) => Promise<unknown>,
  ): Promise<void> {
    for (const node of nodes)
      await step(`${title} ${node.name}`, (progress) => run({ ...context, progress }, node))
  }
  if (action === 'begin') {
    for (const host of hosts) await context.agents.run(host, 'begin-rotation', { keys, files })
  } else if (action === 'end') {
    if (keys === 'ca') await publishCas(await context.api(), { ...files.trust, ...files.retire })
    for (const host of hosts) await context.agents.run(host, 'end-rotation', { keys })
  } else if (action !== 'renew') {
    await onEach('Update keys on', (own, node) => runStage(own, node, { keys, stage: action, files }))
  } else if (keys === 'ca') {
    await onEach('Renew the kubelet certificate on', (own, node) =>
      renewNode(own, node, newAuthorityIn(files)),
    )
    const api = await context.api()
    await restartDaemonSetPods(api, nodes, context.progress)
    await restartMetricsServer(api)
  } else if (keys === 'service-account-key') {
    await replaceOldTokens(await context.api(), files.sign[tokenKeyFiles.private] ?? '')
    await onEach('Restart the kubelet on', (own, node) => restartKubelet(own, connected(own, node)))
    const { nodes: current, facts } = await context.observe()
    const withFiles = current.map((node) => ({ ...node, cniFiles: facts.get(node.name)?.cniFiles ?? [] }))
    await renewCniTokens(await context.api(), withFiles, context.progress)
  }
}

/** @param files a master's files, by path */
async function publishCas(
  api: KubeApi,
  files: Readonly<Record<string, string>>,
  isForeign = false,
): Promise<void> {
  const trusted = (name: AuthorityName) => ({ trustedPem: files[`${authorityFiles[name]}.crt`] ?? '' })
  await forgetOldAuthorities(api, { ca: trusted('ca'), frontProxyCa: trusted('front-proxy-ca') })
  const { crossSignedPem } = keyHistoryIn(files[keyHistoryFile])
  await publishAuthority(api, trusted('ca').trustedPem, { crossSignedPem, isForeign })
}

/** The functions below are a rotation's actions on individual hosts. Each is safe to repeat. */

/** A master waits until the others are healthy, and they serve its requests while it restarts. */
async function runStage(
  context: StepContext,
  node: HostNode,
  { keys, stage, files }: { keys: RotatedKeys; stage: RotationStage; files: HostRotation['files'] },
): Promise<void> {
  const { host } = connected(context, node)
  if (!holdsKeys(node))
    return context.agents.run(host, 'trust-authorities', { trustedPem: files[stage][nodesAuthority] ?? '' })
  const finish = () => context.agents.run(host, 'finish-stage', { keys, stage })
  const restarted = node.member ? restartedBy[keys][stage] : []
  await (restarted.length > 0 ? restartMaster(context, node.name, restarted, finish) : finish())
}

const dayMs = 24 * 3_600_000

/** Reissues a certificate from this CA, with a new key and its original lifetime, but at least a year. */
export async function reissue(
  formerPem: string,
  ca: CertificatePair,
  usages: 'client' | 'server',
): Promise<string> {
  const { commonName, organizations, dnsNames, ipAddresses, notBefore, notAfter } = certificateInfo(formerPem)
  const days = Math.max(365, Math.floor((notAfter.getTime() - notBefore.getTime()) / dayMs))
  const request = { commonName, organizations, dnsNames, ipAddresses, usages, days }
  const { certPem, keyPem } = await issueCertificate(ca, request)
  return certPem + keyPem
}

/**
 * Gives a node's kubelet and load balancer certificates from the new CA, once every apiserver has one. They are issued
 * locally, because a CSR could wait for approval.
 */
async function renewNode(context: StepContext, node: HostNode, ca: CertificatePair): Promise<void> {
  const one = connected(context, node)
  const paths = [kubeletPaths.client, kubeletPaths.server, balancerIdentity]
  const found = await readFiles(one.host, paths)
  const pems: Record<string, string> = {}
  for (const path of paths) {
    const former = found.get(path)
    if (former) pems[path] = await reissue(former, ca, path === kubeletPaths.server ? 'server' : 'client')
  }
  await keepingPodsReady(context, one, () =>
    context.agents.run(one.host, 'renew-node', { node: node.name, caPem: ca.certPem, pems }),
  )
}

/**
 * Joining nodes get their CAs from the `cluster-info` ConfigMap, including any that the endpoint needs.
 * @param isForeign the data is from another backup lineage. If it has none of this cluster's CAs, it keeps none of its own.
 */
export async function publishAuthority(
  api: KubeApi,
  trustedPem: string,
  { crossSignedPem, isForeign }: { crossSignedPem?: string; isForeign?: boolean },
): Promise<void> {
  const path = configMapPath('cluster-info')
  const before = (await api.tryGet<ConfigMap>(path))?.data?.['kubeconfig']
  if (!before) return
  const present = joinedBundles(authoritiesIn(before), '')
  const others = otherCasIn(present, trustedPem, crossSignedPem)
  const kept = isForeign && others === present ? '' : others
  const kubeconfig = withAuthorities(before, joinedBundles(trustedPem, kept))
  if (kubeconfig !== before) await api.patch(path, { data: { kubeconfig } })
}
