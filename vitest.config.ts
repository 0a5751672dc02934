import { defineConfig } from 'vitest/config'
import { useTestEnvironment } from './scripts/test-environment.ts'
import { areas } from './test/areas.ts'
import { InOrder } from './test/e2e/support/in-order.ts'

useTestEnvironment()
// Commands that a user's tests start must not become root.
process.env['HOLDFAST_SUDO'] = '0'

/** They run whole commands or long simulations, start processes and servers, or wait, but need no machines. */
const integration = [
  'test/features/fleet/dns.test.ts',
  'test/{assets,cli,operations}/**/*.test.ts',
  'test/{base/exec,control-plane/seats,features/aws-self-test,features/web}/*.test.ts',
  'test/state/backups/{age,bucket,history}.test.ts',
  'test/{executable,agent/dependencies,base/aws/retries,kube/api/api,kube/smoke-test/smoke-test}.test.ts',
  'test/control-plane/checks/admission.test.ts',
  'test/control-plane/kubeadm/{counts,drills,forget-master,healing/stories,links,read-host,renewal/renewal,revisions/lock,revisions/sync,rotation/tasks}.test.ts',
  'test/clouds/aws/{account,architecture,cdk,changing,cloud,controllers,lost-disks,permissions,settings,stack,template-checks,tunnel,zones}.test.ts',
  'test/clouds/local/{api,backups,client,cloud,daemon}*.test.ts',
  'test/clouds/new-cloud.test.ts',
  'test/clouds/local-acting/*.test.ts',
  'test/features/drills/{consistency,kill-cluster}.test.ts',
  'test/features/fleet/loop.test.ts',
  'test/state/store/s3.test.ts',
]

/** They measure short times, so nothing may run beside them. */
const timed = [
  'test/features/drills/{application,faults,kill-master,load-generator}.test.ts',
  'test/kube/etcd/client.test.ts',
  'test/base/system/host-lock.test.ts',
]

/** They need root, but each keeps to its own folder or namespaces, and mostly waits. */
const confined = [
  'test/e2e/{etcd-salvage,etcd-uncommitted,file-store-processes,forwarding,hosts-etcd,hosts-folders,images,local-volume}.test.ts',
  'test/e2e/{backup-choosing,backup-restore,backup-waiting,recycle-bin}.test.ts',
  'test/e2e/{network-policies,pod-network,settings-plan,ssh-host,volume-format}.test.ts',
]

const sideBySide = {
  globalSetup: 'test/temporary-folder.ts',
  testTimeout: 120_000,
  // Loading the sources again for each file would take more than half of the time.
  isolate: false,
}

const longLimits = { testTimeout: 600_000, hookTimeout: 900_000 }
const oneAtATime = { fileParallelism: false, ...longLimits }

const sharedCluster = {
  globalSetup: 'test/e2e/support/global-setup.ts',
  setupFiles: 'test/e2e/support/setup.ts',
  ...oneAtATime,
  // What follows a failure would fail for it.
  bail: 1,
}

export default defineConfig({
  test: {
    sequence: { sequencer: InOrder },
    // Most of the time the unit tests wait for processes and time-outs: more of them than processors.
    maxWorkers: 3,
    projects: [
      {
        test: {
          name: 'unit',
          include: ['test/**/*.test.ts'],
          exclude: ['test/{e2e,soak}/**', ...integration, ...timed],
          ...sideBySide,
        },
      },
      {
        test: {
          name: 'integration',
          include: integration,
          ...sideBySide,
          globalSetup: [sideBySide.globalSetup, 'test/aws-emulator/moto.ts'],
          hookTimeout: 240_000,
        },
      },
      { test: { name: 'confined', include: confined, globalSetup: sideBySide.globalSetup, ...longLimits } },
      // Parts of it on a real kernel, each with machines of its own.
      {
        test: {
          name: 'e2e',
          include: ['test/e2e/**/*.test.ts', ...timed],
          exclude: ['test/e2e/[0-9]*', ...confined],
          globalSetup: 'test/temporary-folder.ts',
          ...oneAtATime,
        },
      },
      // One real cluster that all of these files share, in the order of their numbers.
      {
        test: {
          name: 'cluster',
          include: ['test/e2e/[0-9]*.test.ts'],
          ...sharedCluster,
        },
      },
      // `npm run soak -- AREA`.
      ...Object.entries(areas).map(([area, include]) => ({
        test: {
          name: `soak-${area}`,
          include,
          ...sharedCluster,
          // Its slices are independent of each other.
          ...(area === 'conformance' && { bail: 0 }),
        },
      })),
    ],
  },
})
