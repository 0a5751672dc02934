# A virtual machine for Holdfast's local cloud on a Mac. docs/install.md has the commands.
minimumLimaVersion: 2.0.0
base: template:_images/debian-13
cpus: 4
memory: 6GiB
disk: 40GiB
# Holdfast's home and cache need the guest's own disk.
mounts: []
# Each of Holdfast's machines has its own.
containerd: { system: false, user: false }
provision:
  # Lima forwards the guest's loopback. So this relays it to the endpoint of the cluster in 10.213.0.0/24.
  # Other clusters on a Mac often have port 6443.
  - mode: system
    script: |
      #!/bin/sh
      set -eu
      cat >/etc/systemd/system/holdfast-api.socket <<END
      [Socket]
      ListenStream=127.0.0.1:16443
      [Install]
      WantedBy=sockets.target
      END
      cat >/etc/systemd/system/holdfast-api.service <<END
      [Service]
      ExecStart=/usr/lib/systemd/systemd-socket-proxyd 10.213.0.1:6443
      END
      systemctl daemon-reload
      systemctl enable --now holdfast-api.socket
