#!/bin/dash
# `nft` in kube-proxy's image, which shares the kernel's rules with the host's own nft.
#
# Versions before 1.1.2 crash as soon as the kernel has a set that a later version created
# (kubernetes/kubernetes#136786). So a new nft in the image would break the firewall tools of Debian 12 and Ubuntu 24.04,
# and an old one would crash on Debian 13. The image has both, and uses the old one until it crashes.
crashed=/tmp/old-nft-crashed
if [ ! -e $crashed ]; then
  { (ulimit -c 0 && exec /usr/sbin/nft.old --terse list sets); } </dev/null >/dev/null 2>&1
  [ $? -gt 128 ] || exec /usr/sbin/nft.old "$@"
  true >$crashed
fi
exec /opt/nft/ld.so --library-path /opt/nft /opt/nft/nft "$@"
