import { deliverAll } from '../../../agent/notifications/send.ts'
import { maxTaskMs } from '../../../agent/tasks/protocol.ts'
import { smokeTestNode } from '../../../agent/tasks/smoke-test.ts'
import { hostLockFile, withHostLock } from '../../../base/system/host-lock.ts'
import { askKms } from '../../../kube/encryption/kms.ts'
import { awaitBackup, takeBackup } from './backups/backup.ts'
import { findCopies, findOldCopies, findRecoveryTools } from './backups/copies.ts'
import { placeMaster, startRestoredData } from './backups/rebuild-master.ts'
import {
  checkDiskSpace,
  discardData,
  endRecovery,
  placeData,
  prepareData,
  resumePods,
  snapshotData,
  stopControlPlane,
} from './backups/recovery.ts'
import { replicateData, stopMember } from './backups/rejoin.ts'
import { holdControllerManager, salvageData } from './backups/salvage.ts'
import { readFiles, writeFiles } from './files.ts'
import { joinEtcd, keepSpareManifests, standBy, startControlPlane } from './healing/spare.ts'
import { certify, restoreCertificate } from './keys/certificates.ts'
import { renewEtcdFiles } from './keys/etcd-files.ts'
import { checkKubeconfigs, readOtherCas } from './keys/kubeconfigs.ts'
import { renewCertificates } from './keys/renewal.ts'
import { beginRotation, endRotation, finishStage, renewNode, trustOnWorker } from './keys/rotation.ts'
import { followMarks, movePods } from './master/components.ts'
import { forgetDisk } from './master/data-disk.ts'
import { forbidBootstrap, guardEtcd, restoreEtcdManifest, returnEtcdManifest } from './master/etcd-guard.ts'
import { forgetMaster, sealLeftovers } from './master/forget.ts'
import { pullImages } from './master/images.ts'
import { printAddon } from './master/kubeadm.ts'
import { endApiserver, prepareMaster, startMember, startPods } from './master/master.ts'
import { restartCertificateUsers } from './master/other-pods.ts'
import { rebootMaster } from './master/reboot.ts'
import { workingComponents } from './master/restart.ts'
import { restartApiserver } from './master/static-pods.ts'
import { testNotifications } from './monitoring.ts'
import { drainApiserver, endDrain } from './node/balancer.ts'
import { nameEndpoint, pointKubeconfigs } from './node/endpoint.ts'
import { freezePodNetwork } from './node/freeze-network.ts'
import { removeReport } from './node/node-report.ts'
import { endRescue, rescueNode } from './rescue.ts'
import { applySettings, forgetSettings, rollBackSettings } from './settings/settings.ts'
import { startAgent } from './settings/start-agent.ts'

/** The task of a killed command runs to completion, and the next command's task waits for it. */
const exclusive =
  <Question extends unknown[], Answer>(task: (...request: Question) => Promise<Answer>) =>
  (...request: Question): Promise<Answer> =>
    withHostLock(hostLockFile('host-task'), { timeoutMs: maxTaskMs }, () => task(...request))

/** The tasks that CLI commands run on a host. Each is safe to repeat. */
export const tasks = {
  'read-files': readFiles,
  'write-files': exclusive(writeFiles),
  'pull-images': pullImages,
  'print-addon': printAddon,
  'name-endpoint': exclusive(nameEndpoint),
  'point-kubeconfigs': exclusive(pointKubeconfigs),
  certify: exclusive(certify),
  'restore-certificate': exclusive(restoreCertificate),
  'renew-certificates': exclusive(renewCertificates),
  'check-kubeconfigs': checkKubeconfigs,
  'read-other-cas': readOtherCas,
  'repair-node': exclusive(rescueNode),
  'end-repair': exclusive(endRescue),
  'restart-certificate-users': exclusive(() => restartCertificateUsers()),
  'begin-rotation': exclusive(beginRotation),
  'finish-stage': exclusive(finishStage),
  'trust-authorities': exclusive(trustOnWorker),
  'renew-node': exclusive(renewNode),
  'end-rotation': exclusive(endRotation),
  'prepare-master': exclusive(prepareMaster),
  'start-member': exclusive(startMember),
  'start-pods': exclusive(startPods),
  'keep-spare-manifests': exclusive(keepSpareManifests),
  'stand-by': exclusive(standBy),
  'join-etcd': exclusive(joinEtcd),
  'start-control-plane': exclusive(startControlPlane),
  'guard-etcd': exclusive(guardEtcd),
  'return-etcd-manifest': exclusive(returnEtcdManifest),
  'forbid-founding': exclusive(forbidBootstrap),
  'restore-etcd-manifest': exclusive(restoreEtcdManifest),
  'end-apiserver': exclusive(endApiserver),
  'forget-master': exclusive(forgetMaster),
  'seal-leftovers': exclusive(sealLeftovers),
  'freeze-pod-network': exclusive(freezePodNetwork),
  'apply-settings': exclusive(applySettings),
  'take-back-settings': exclusive(rollBackSettings),
  'forget-settings': exclusive(forgetSettings),
  'start-agent': startAgent,
  'drain-apiserver': drainApiserver,
  'end-drain': endDrain,
  'reboot-master': exclusive(rebootMaster),
  'working-components': workingComponents,
  'remove-report': removeReport,
  'follow-marks': followMarks,
  'move-pods': exclusive(movePods),
  trial: smokeTestNode,
  notify: deliverAll,
  'test-notifications': testNotifications,
  backup: takeBackup,
  'await-backup': awaitBackup,
  'etcd-tools': exclusive(findRecoveryTools),
  copies: exclusive(findCopies),
  'old-copies': findOldCopies,
  'stop-control-plane': exclusive(stopControlPlane),
  'snapshot-data': exclusive(snapshotData),
  'salvage-data': exclusive(salvageData),
  'hold-controller-manager': exclusive(holdControllerManager),
  'forget-disk': exclusive(forgetDisk),
  'check-room': exclusive(checkDiskSpace),
  'ask-kms': askKms,
  'discard-data': exclusive(discardData),
  'prepare-data': exclusive(prepareData),
  'place-data': exclusive(placeData),
  'place-master': exclusive(placeMaster),
  'start-restored-data': exclusive(startRestoredData),
  'resume-pods': exclusive(resumePods),
  'end-recovery': exclusive(endRecovery),
  'stop-member': exclusive(stopMember),
  'replicate-data': exclusive(replicateData),
  'restart-apiserver': exclusive(restartApiserver),
  'renew-etcd-files': exclusive(renewEtcdFiles),
} as const

export type HostTasks = typeof tasks
