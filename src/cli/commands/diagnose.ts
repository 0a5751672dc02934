import { exitCodes } from '../../base/error-codes.ts'
import { HoldfastError } from '../../base/errors.ts'
import type { Diagnosed } from '../../operations/diagnosis/diagnose.ts'
import type { CliCommand } from '../command.ts'
import type { Cli } from '../context.ts'
import { asText, printResult } from '../print.ts'
import { argumentsFor, type LoginFlags, loginOf, withLoginOptions } from './adopt.ts'

const examples = `
Names the first broken link from the host to the API, and prints a fix. On a working cluster, it
shows what the next reboot would break. It needs no adoption and no API, writes nothing on the
hosts, and finds the other masters by itself. Exits with 3 if something is broken.

Examples:
  holdfast host diagnose ubuntu@10.0.0.1
  holdfast host diagnose                           Examine this host
  holdfast host diagnose --cluster shop            Examine a cluster that Holdfast knows
  holdfast host diagnose ubuntu@10.0.0.1 -o json   Record the facts for a bug report`

export function registerDiagnose(parent: CliCommand, cli: Cli): void {
  const command = parent.subcommand('diagnose [HOST]', 'Find out why a kubeadm cluster is down.', examples)
  withLoginOptions(command.withOutput()).run(async (options: LoginFlags, host?: string) => {
    const [found, { describeDiagnosis }] = await Promise.all([
      host === undefined && options.name !== undefined ? ofCluster(cli, options) : ofHost(cli, options, host),
      import('../../core/diagnosis/text.ts'),
    ])
    const data = diagnosisData(found)
    const kubeconfig = found.facts.hosts[0]?.endpoint?.kubeconfig
    const hint = `If kubectl fails all the same, check its kubeconfig and your network. On ${found.facts.hosts[0]?.name}, ${kubeconfig} works.`
    const lines = [...describeDiagnosis(found, found.facts), ...(data.ok && kubeconfig ? [hint] : [])]
    printResult(cli, options, data, asText(lines))
    cli.exitCode = data.ok ? exitCodes.ok : exitCodes.notReady
  })
}

export const diagnosisData = (found: Diagnosed) => ({
  ok: found.isApiUp && found.causes.length === 0,
  ...found,
})

async function ofCluster(cli: Cli, options: LoginFlags): Promise<Diagnosed> {
  const { diagnoseCluster } = await import('../../operations/diagnosis/check.ts')
  return cli.operateOnRunning(options, await cli.clusterName(undefined, options), diagnoseCluster)
}

/** It opens no state store, and creates Holdfast's home only for SSH, because this host's disk may be full. */
async function ofHost(cli: Cli, options: LoginFlags, host: string | undefined): Promise<Diagnosed> {
  if (host === undefined && process.getuid?.() !== 0) {
    if (process.platform === 'linux') cli.becomeRoot()
    throw new HoldfastError('not-permitted', 'Only root can examine this host', {
      remedy: 'Run the command with sudo on a master, or specify one: `holdfast host diagnose USER@MASTER`.',
    })
  }
  const { diagnoseHost } = await import('../../operations/diagnosis/diagnose.ts')
  const { address, ssh } = loginOf(host ?? 'localhost', options)
  const adoption = `holdfast host adopt ${argumentsFor(`${ssh.user ? `${ssh.user}@` : ''}${address}`, options)}`
  return diagnoseHost(
    { address: host === undefined ? undefined : address, ssh, adoption, cluster: options.name },
    {
      get home() {
        return cli.home()
      },
      acceptNewHostKeys: options.acceptNewHostKeys ?? false,
    },
  )
}
