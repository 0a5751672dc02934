import type { Architecture } from '../architecture.ts'
import type { Recipe } from '../recipe.ts'
import { programsRecipe } from './programs.ts'

/** Kubernetes publishes its `pause` only as an image. catatonit has a mode that does the same. Both programs are static. */
export const pauseRecipe = (arch: Architecture): Recipe =>
  programsRecipe(
    {
      name: 'pause',
      title: 'pause',
      suite: 'bookworm',
      packages: ['busybox-static', 'catatonit'],
      programs: ['/bin/busybox', '/usr/bin/catatonit'],
    },
    arch,
  )

/** What kube-proxy runs. */
export const proxyToolsRecipe = (arch: Architecture): Recipe =>
  programsRecipe(
    {
      name: 'proxy-tools',
      title: 'Tools of kube-proxy',
      suite: 'bookworm',
      packages: ['conntrack', 'dash', 'nftables'],
      programs: ['/usr/sbin/conntrack', '/bin/dash', '/usr/sbin/nft'],
    },
    arch,
  )

/** For hosts whose rules crash the other nft; see assets/nft.sh. */
export const newerNftRecipe = (arch: Architecture): Recipe =>
  programsRecipe(
    { name: 'nft', title: 'nft', suite: 'trixie', packages: ['nftables'], programs: ['/usr/sbin/nft'] },
    arch,
  )

/** The balancer on existing hosts, which may have none. */
export const haproxyRecipe = (arch: Architecture): Recipe =>
  programsRecipe(
    {
      name: 'haproxy',
      title: 'HAProxy',
      suite: 'bookworm',
      packages: ['haproxy'],
      programs: ['/usr/sbin/haproxy'],
    },
    arch,
  )
