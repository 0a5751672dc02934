# Runs in the virtual machine, and writes what it sees to /share. /share/settings.sh prints the kernel's settings.
home=$HOME/.local/share/holdfast
say() { echo "$1 after $(cut -d. -f1 /proc/uptime) s"; }
machine() { pgrep -x systemd-nspawn; }
init() { pgrep -P "$(machine)" -x systemd; }
inside() { sudo nsenter --all --target "$(init)" "$@"; }
fault() { echo "$2" | inside /opt/holdfast/node /run/holdfast-drill.cjs "$1" >>/share/answers; }
pods() { for pid in $(pgrep -x etcd); do grep -s kubepods "/proc/$pid/cgroup" || :; done; }
scopes() { find /sys/fs/cgroup -maxdepth 2 -name "hf-*-$1*" -printf '%f\n'; }
states() { ps -o state= -o comm= -C etcd,kubelet,containerd,systemd-journal; }

trap 'sudo dmesg >/share/kernel.log' EXIT
sh /share/settings.sh >/share/before
{ stat --file-system --format=%T /sys/fs/cgroup; cat /sys/module/apparmor/parameters/enabled; } >/share/system
sudo ./holdfast up try --masters 1 --workers 0
say up
# kube-proxy requests no CPU, so it writes its first rules only when the rest has started.
until inside nft list map ip kube-proxy service-ips 2>/dev/null | grep -q kube-dns; do sleep 2; done
sudo ./holdfast validate cluster try --wait 2m | tee /share/validated
cat "/proc/$(pgrep -x kube-apiserver)/cgroup" >/share/apiserver
sudo sh -c "grep -l formed $home/store/try/etcd/*/genesis.json" >/share/formed
sh /share/settings.sh >/share/after
pods >/share/groups
say validated

inside sh -c 'cat >/run/holdfast-drill.cjs' </share/fault.cjs
group=/sys/fs/cgroup$(cut -d: -f3 "/proc/$(pgrep -f '^etcd .*:2379')/cgroup")
# Stands in for etcd under load: 60 writes to its volume from its control group.
write() {
  sudo sh -c "echo \$\$ >$group/cgroup.procs && exec nsenter --mount --target $(init) env LC_ALL=C \
    dd if=/dev/zero of=/var/lib/holdfast/volumes/main/written bs=4096 count=60 oflag=direct" 2>&1
}
fault start '{"fault": {"kind": "slow-disk", "writesPerSecond": 2}, "forMs": 600000}'
cat "$group/io.max" >/share/limit
write >/share/slow
fault stop null
cat "$group/io.max" >/share/no-limit
say slow-disk

fault start '{"fault": {"kind": "hang-machine"}, "forMs": 600000}'
states >/share/hung
fault stop null
states >/share/continued
say hang-machine

scopes master >/share/first-scope
first=$(machine)
sudo kill -KILL "$(init)"
until [ ! -e "/proc/$first" ] && pgrep -x etcd >/dev/null && [ "$(inside findmnt -rn | grep -c /holdfast/volumes/)" -ge 2 ]; do
  sleep 5
done 2>/dev/null
scopes master >/share/second-scope
scopes balancer >/share/balancer-scope
say replaced

# The new apiserver may not be up yet, so the machine cannot be checked for data.
sudo ./holdfast delete cluster try --yes --delete-data
{ scopes master; scopes balancer; machine || :; pgrep -x etcd || :; sudo losetup --list --noheadings; ip -oneline link | grep hf- || :; } >/share/left
say deleted | tee /share/done
