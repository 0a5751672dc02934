import { registriesFolder, sandboxImage, stoppedFolder } from '../base/constants.ts'

/**
 * How systemd runs the agent, on every cloud. A small heap, one arena, few threads and no optimizing compiler keep it
 * below 90 MB, including about 45 MB of Node's own code.
 * KillMode=process: what the agent started (a restore, a shell) keeps running when the agent restarts.
 * The agent turns on the watchdog itself (`agent/program.ts`).
 */
export const agentService = `[Service]
Environment=PATH=/opt/holdfast/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
Environment=NODE_ENV=production MALLOC_ARENA_MAX=1 MALLOC_TRIM_THRESHOLD_=65536 UV_THREADPOOL_SIZE=2
ExecStart=/opt/holdfast/node --max-semi-space-size=1 --max-old-space-size=48 --v8-pool-size=1 --optimize-for-size --no-maglev --no-turbofan --expose-gc /opt/holdfast/agent.cjs
Restart=always
RestartSec=1
KillMode=process
NotifyAccess=main
WatchdogSignal=SIGKILL
`

/**
 * containerd 2's configuration, version 3. kubelet asks containerd for the cgroup driver.
 *
 * `restrict_oom_score_adj` keeps pods from getting a lower score than containerd. Without it and CAP_SYS_RESOURCE,
 * each sandbox would fail with "can't get final child's PID from pipe: EOF". Elsewhere it changes nothing, because
 * containerd has -999 and no pod asks for less than -998.
 *
 * By default, containerd asks every shim for its CPU usage once a second. kubelet samples every ten seconds.
 *
 * containerd uses AppArmor only if the kernel has it and /sbin/apparmor_parser exists. Machines that share their
 * host's kernel turn it off, because its profiles would be loaded for the whole host.
 */
export function containerdConfig(
  driver: 'systemd' | 'cgroupfs',
  { appArmor = true, runc = '/opt/holdfast/bin/runc' } = {},
): string {
  return `version = 3
root = '/var/lib/containerd'
state = '/run/containerd'
disabled_plugins = ['io.containerd.nri.v1.nri', 'io.containerd.tracing.processor.v1.otlp', 'io.containerd.internal.v1.tracing']

[grpc]
  address = '/run/containerd/containerd.sock'

[plugins.'io.containerd.cri.v1.images']
  snapshotter = 'overlayfs'
  [plugins.'io.containerd.cri.v1.images'.pinned_images]
    sandbox = '${sandboxImage}'
  [plugins.'io.containerd.cri.v1.images'.registry]
    config_path = '${registriesFolder}'

[plugins.'io.containerd.cri.v1.runtime']
  restrict_oom_score_adj = true
  disable_apparmor = ${!appArmor}
  stats_collect_period = '10s'
  [plugins.'io.containerd.cri.v1.runtime'.containerd]
    default_runtime_name = 'runc'
    [plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes.runc]
      runtime_type = 'io.containerd.runc.v2'
      [plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes.runc.options]
        BinaryName = '${runc}'
        SystemdCgroup = ${driver === 'systemd'}
  [plugins.'io.containerd.cri.v1.runtime'.cni]
    bin_dirs = ['/opt/cni/bin']
    conf_dir = '/etc/cni/net.d'
`
}

export const containerdUnit = `[Unit]
Description=containerd
After=holdfast-boot.service dbus.socket
Requires=holdfast-boot.service
StartLimitIntervalSec=0
ConditionPathExists=!${stoppedFolder}/containerd

[Service]
Type=notify
Environment=PATH=/opt/holdfast/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
ExecStart=/opt/holdfast/bin/containerd
Delegate=yes
KillMode=process
Restart=always
RestartSec=1
LimitNPROC=infinity
LimitCORE=0
TasksMax=infinity
OOMScoreAdjust=-999

[Install]
WantedBy=multi-user.target
`

/**
 * Started by the agent instead of at boot, so that no static pod runs before the agent has decided. It is skipped while
 * containerd is stopped, because it would only crash-loop.
 */
export const kubeletUnit = `[Unit]
Description=kubelet
After=containerd.service
StartLimitIntervalSec=0
ConditionPathExists=!${stoppedFolder}/kubelet
ConditionPathExists=!${stoppedFolder}/containerd

[Service]
Environment=PATH=/opt/holdfast/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
ExecStart=/opt/holdfast/bin/kubelet
Restart=always
RestartSec=1
CPUAccounting=true
MemoryAccounting=true
`

/** kubeadm's own drop-in, as its packages install it (release/cmd/krel/templates, 10-kubeadm.conf). */
export const kubeletDropIn = `[Service]
Environment="KUBELET_KUBECONFIG_ARGS=--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf"
Environment="KUBELET_CONFIG_ARGS=--config=/var/lib/kubelet/config.yaml"
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
EnvironmentFile=-/etc/default/kubelet
ExecStart=
ExecStart=/opt/holdfast/bin/kubelet $KUBELET_KUBECONFIG_ARGS $KUBELET_CONFIG_ARGS $KUBELET_KUBEADM_ARGS $KUBELET_EXTRA_ARGS
`

export const agentUnit = `[Unit]
Description=Holdfast agent
After=holdfast-boot.service
Requires=holdfast-boot.service
StartLimitIntervalSec=0

${agentService}
[Install]
WantedBy=multi-user.target
`

/** Shipped in the machine archive for systems without `nft`. Not on the PATH, so the system's own is preferred. */
export const nftProgram = '/opt/holdfast/nft/run'
