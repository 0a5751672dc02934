import { setTimeout as sleep } from 'node:timers/promises'
import { stoppedFolder } from '../../common/constants.ts'
import type { Host } from '../../hosts/host.ts'
import {
  type ComponentName,
  componentNames,
  type Mark,
  stoppedBy,
  unitNames,
} from '../../quorum/components.ts'
import type { Components, Probed, ProbeRequest } from '../components.ts'
import { parseProbe, podOf, probeScript } from './component-probe.ts'
import { stoppedManifests } from './host-facts.ts'

const pollMs = 300
const answerTimeoutMs = 30_000

/** Shows and changes the components of a cluster that kubeadm made. */
export const componentsOnHosts = (connect: (machineId: string) => Promise<Host>): Components => ({
  ofMasters: componentNames.filter((name) => name !== 'etcd-events'),
  async probe(machineId, { components, until }) {
    const host = await connect(machineId)
    // Whether a process has ended can be seen without asking it.
    const asked = until?.state === 'ended' ? components.map(({ health: _, ...facts }) => facts) : components
    const look = async (thorough: boolean) => {
      const script = probeScript(stoppedFolder, asked, { thorough })
      const { stdout } = await host.run(['sh', '-c', script], { timeoutMs: answerTimeoutMs })
      return parseProbe(stdout, components, Date.now())
    }
    return until ? pollUntil(until, () => look(false)) : look(true)
  },
  follow(machineId, marks) {
    const pods = (some: ReadonlyMap<ComponentName, Mark>) =>
      stoppedBy(some)
        .filter((name) => !unitNames.includes(name))
        .map(podOf)
    const stops = new Map([...marks].filter(([, mark]) => mark === 'stop'))
    return followScript(machineId, pods(marks), pods(stops))
  },
})

async function pollUntil(
  { state, timeoutMs, not }: NonNullable<ProbeRequest['until']>,
  look: () => Promise<Probed[]>,
): Promise<Probed[]> {
  const started = performance.now()
  const took = new Map<string, number>()
  for (;;) {
    const probed = await look()
    const ms = Math.round(performance.now() - started)
    for (const { name, pid = 0, ready } of probed) {
      const isSo = state === 'ended' ? pid === 0 : ready && !not.includes(pid)
      if (!isSo) took.delete(name)
      else if (!took.has(name)) took.set(name, ms)
    }
    if (took.size === probed.length || ms > timeoutMs)
      return probed.map((one) => ({ ...one, ...(took.has(one.name) ? { ms: took.get(one.name) } : {}) }))
    await sleep(pollMs)
  }
}

/**
 * Moves manifests out of kubelet's folder and back, and keeps systemd from starting units that were stopped. kubelet
 * ignores a removed manifest until it has reached an apiserver once, so it is restarted after a while and the containers
 * are killed. An apiserver that has closed its port would only wait for its watches, for up to 30 seconds. The commands
 * continue if the connection breaks.
 */
const followScript = (node: string, ends: readonly string[], off: readonly string[]): string => `
for unit in containerd kubelet; do
  file=/etc/systemd/system/$unit.service.d/30-holdfast-stopped.conf
  if [ -e ${stoppedFolder}/$unit ] && [ ! -e $file ]; then
    mkdir -p "\${file%/*}"
    printf '[Unit]\\nConditionPathExists=!${stoppedFolder}/%s\\n' $unit >$file
    systemctl daemon-reload
  fi
done
change_pods() {
  # Whatever has been moved out must come back, even if something else fails.
  set +e
  trap '' HUP
  exec 9>/run/holdfast-components.lock; flock 9
  cd /etc/kubernetes; mkdir -p -m 700 ${stoppedManifests}
  ctr() { command ctr --namespace k8s.io "$@" 2>/dev/null; }
  listens() { ss -Hltn "sport = :$1" | grep -q .; }
  running() {
    ids=$(ctr containers list --quiet "labels.\\"io.kubernetes.pod.name\\"==$1-${node}")
    [ -z "$ids" ] || ctr tasks list --quiet | grep -xF "$ids"
  }
  for pod in ${ends.join(' ')}; do
    [ ! -f manifests/$pod.yaml ] || mv manifests/$pod.yaml ${stoppedManifests}
    kill=$(systemctl is-active --quiet kubelet || echo yes)
    port=$(sed -n 's/.*--secure-port=//p' ${stoppedManifests}/$pod.yaml 2>/dev/null)
    for try in $(seq 200); do
      tasks=$(running $pod) || break
      if [ $try = 100 ]; then systemctl restart kubelet; kill=yes; fi
      if [ $pod = kube-apiserver ] && ! listens $port; then sleep 0.5; kill=yes; fi
      [ -z "$kill" ] || for id in $tasks; do ctr tasks kill --signal SIGKILL $id; done
      sleep 0.3
    done
  done
  for pod in etcd kube-apiserver kube-controller-manager kube-scheduler; do
    case ' ${off.join(' ')} ' in *" $pod "*) continue ;; esac
    [ -f ${stoppedManifests}/$pod.yaml ] || continue
    mv ${stoppedManifests}/$pod.yaml manifests
    # Without what it needs, the next one would fail, and kubelet would wait before it tries again.
    case $pod in etcd) port=2379 ;; kube-apiserver) port=$(sed -n 's/.*--secure-port=//p' manifests/$pod.yaml) ;; *) continue ;; esac
    for try in $(seq 100); do
      if listens $port; then break; fi
      sleep 0.3
    done
  done
  rm -f ${stoppedFolder}/*.restart
}
{ change_pods 2>&1 | logger -t holdfast; } </dev/null >/dev/null 2>&1 &`
