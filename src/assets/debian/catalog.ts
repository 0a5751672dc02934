import type { Architecture } from '../architecture.ts'
import type { Recipe } from '../recipe.ts'
import { binariesRecipe } from './binaries.ts'

/** Kubernetes publishes `pause` only as an image, so use catatonit's pause mode. Both binaries are static. */
export const pauseRecipe = (arch: Architecture): Recipe =>
  binariesRecipe(
    {
      name: 'pause',
      title: 'pause',
      suite: 'bookworm',
      packages: ['busybox-static', 'catatonit'],
      programs: ['/bin/busybox', '/usr/bin/catatonit'],
    },
    arch,
  )

/** The binaries that kube-proxy executes. */
export const proxyToolsRecipe = (arch: Architecture): Recipe =>
  binariesRecipe(
    {
      name: 'proxy-tools',
      title: 'kube-proxy tools',
      suite: 'bookworm',
      packages: ['conntrack', 'dash', 'nftables'],
      programs: ['/usr/sbin/conntrack', '/bin/dash', '/usr/sbin/nft'],
    },
    arch,
  )

/** For hosts whose ruleset crashes the older nft; see assets/nft.sh. */
export const newerNftRecipe = (arch: Architecture): Recipe =>
  binariesRecipe(
    { name: 'nft', title: 'nft', suite: 'trixie', packages: ['nftables'], programs: ['/usr/sbin/nft'] },
    arch,
  )

/** Every load balancer. Debian 12's HAProxy spins on rejected connections; see docs/contributing/pitfalls.md. */
export const haproxyRecipe = (arch: Architecture): Recipe =>
  binariesRecipe(
    {
      name: 'haproxy',
      title: 'HAProxy',
      suite: 'trixie',
      packages: ['haproxy'],
      programs: ['/usr/sbin/haproxy'],
    },
    arch,
  )
