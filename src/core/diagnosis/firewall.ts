import type { ExaminedHost } from './facts.ts'
import { type Fault, type Fix, type Rule, restartKubelet, sudo } from './finding.ts'
import { isBroken, podOf } from './links.ts'

/** Faults of a master's own packet filter. */

export function firewallFix({ otherUnits, blocks }: ExaminedHost, port: number): Fix {
  const runs = (name: string): boolean =>
    otherUnits.some((unit) => unit.name === name && unit.state === 'running')
  const own = blocks.filter(
    (block) =>
      block.port === port && block.isCertain && !(runs('firewalld') && block.opening.includes('firewalld')),
  )
  // ufw's unit is active even while ufw is disabled, and its own chains never give a certain block.
  const managed = runs('firewalld')
    ? [[], ['--permanent']].map((flags) => sudo('firewall-cmd', ...flags, `--add-port=${port}/tcp`))
    : runs('ufw') && own.length === 0
      ? [sudo('ufw', 'allow', `${port}/tcp`)]
      : []
  const found = !own[0] ? '' : ` The host has "${own[0].rule}". Change the file that loads it at boot too.`
  return {
    advice: `Allow TCP port ${port} between the nodes, in each firewall on the way.${found}`,
    commands: [...managed, ...new Set(own.map(({ opening }) => sudo(...opening)))],
    cost: `Every machine that can reach the host can then connect to port ${port}.`,
  }
}

/** The host's own requests pass, so only its rules show this. */
const closedApi: Rule = (host): Fault | undefined => {
  const port = podOf(host, 'kube-apiserver')?.port
  const block = host.blocks.find((one) => one.port === port && one.isCertain && !one.isLocal)
  if (!block || host.endpoint?.error || host.endpoint?.port !== port || host.isMachine) return undefined
  return {
    id: 'endpoint-blocked',
    link: 'endpoint',
    when: 'now',
    problem: `the firewall on ${host.name} blocks port ${port} for all other machines`,
    evidence: [`The API answers only on the host itself, because of "${block.rule}".`],
    fix: firewallFix(host, block.port),
  }
}

/** A connection has failed although etcd listens, so every rule that may apply to it is a suspect. */
const closedLoopback: Rule = (host): Fault | undefined => {
  const [etcd, error] = [podOf(host, 'etcd'), host.apiserver?.etcdError]
  const isDown = host.downDevices?.some(({ device }) => device === 'lo')
  if (!error || !etcd?.isRunning || isDown || !isBroken(host, 'kube-apiserver')) return undefined
  const blocks = host.blocks.filter(({ port, isLocal }) => isLocal && port === etcd.port)
  return {
    id: 'etcd-unreachable',
    link: 'host',
    when: 'now',
    problem: `${host.name} cannot connect to its own etcd on port ${etcd.port}${blocks.length > 0 ? ', because of its firewall' : ''}`,
    evidence: [
      `etcd listens there, and a connection from the host gives: ${error}`,
      ...blocks.map(({ rule, isCertain }) => `It ${isCertain ? 'is' : 'may be'} stopped by "${rule}".`),
    ],
    fix: {
      advice: `Exempt the host's own traffic from its filter and NAT rules, also in the file that loads them at boot.${blocks.length > 0 ? '' : ' Holdfast has found no such rule, so check its routes too.'}`,
      commands:
        blocks.length > 0 ? [...new Set(blocks.map(({ opening }) => sudo(...opening))), restartKubelet] : [],
      cost: 'Those chains no longer apply to connections within the host.',
    },
  }
}

export const firewallRules: Rule[] = [closedLoopback, closedApi]
