import { type Host, HostCommandError, type RunOptions } from './host.ts'
import { runCommand } from './local.ts'
import { remoteFiles } from './remote-files.ts'

/** The PATH of a login inside a machine. Otherwise nsenter would pass on the caller's. Flatcar uses /opt/bin. */
export const machinePath =
  '/opt/holdfast/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin'

/**
 * nsenter's arguments to enter the machine whose init process is `pid`. The mount namespace determines the root and
 * working directory; with --root and --wd the command would start in the host's directory.
 */
export const enterMachine = (pid: number): string[] => [
  'nsenter',
  `--target=${pid}`,
  '--mount',
  '--uts',
  '--ipc',
  '--net',
  '--pid',
  '--cgroup',
  '--',
]

/**
 * A machine that is a systemd-nspawn container. Commands run inside it as root through nsenter. `initPid` is called
 * each time, because a rebooted machine has a new init process.
 */
export function nspawnHost(name: string, initPid: () => Promise<number | undefined>): Host {
  async function run(command: readonly [string, ...string[]], options: RunOptions = {}, inputFd?: number) {
    const pid = await initPid()
    if (pid === undefined) {
      throw new HostCommandError({
        host: name,
        command: command[0],
        exitStatus: undefined,
        stderr: '',
        reason: 'the machine is not running',
      })
    }
    return runCommand({
      host: name,
      argv: [...enterMachine(pid), ...command],
      shown: command,
      options,
      // The caller's environment does not apply to another machine. Variables are passed through the environment, not
      // as arguments of `env`, because every user of the host can read arguments.
      exactEnv: { PATH: machinePath, HOME: '/root', LANG: 'C.UTF-8', ...options.env },
      inputFd,
    })
  }

  return {
    name,
    run: (command, options) => run(command, options),
    // Runs inside the machine, never through /proc/PID/root, where an absolute symlink would resolve to a host file.
    ...remoteFiles(name, run),
  }
}
