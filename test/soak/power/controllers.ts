import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { connect } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { expect } from 'vitest'
import { installed, pythonPackages } from '../../aws-emulator/installed.ts'
import { freePort, killChild } from '../../e2e/support/etcd.ts'
import { eventually } from '../../e2e/support/wait.ts'

/* Simulated controllers for the real fence agents: sushy-tools for Redfish, and OpenIPMI's ipmi_sim. */

export interface Wiring {
  /** A folder for the controller's files. */
  folder: string
  /** Where it listens. */
  address: string
  password: string
  /** Switches the machine. The controller reports the new state only afterwards. */
  onSwitch(isOn: boolean): Promise<unknown>
}

export interface Controller {
  agent: string
  options: Record<string, string | number>
  port: number
  start(): Promise<void>
  signal(name: 'SIGSTOP' | 'SIGCONT'): void
  stop(): Promise<void>
  /** Stops it for good. */
  close(): Promise<void>
}

const username = 'fencer'

const accepts = (host: string, port: number): Promise<unknown> =>
  eventually(`a controller listens on ${port}`, 60_000, async () => {
    const socket = connect(port, host)
    await once(socket, 'connect').finally(() => socket.destroy())
  })

function processOf(begin: () => ChildProcess, untilReady: () => Promise<unknown>) {
  let child: ChildProcess | undefined
  return {
    async start() {
      child = begin()
      await untilReady()
    },
    signal: (name: 'SIGSTOP' | 'SIGCONT') => void child?.kill(name),
    stop: () => killChild(child),
  }
}

const systemId = (number: number) => `00000000-0000-4000-8000-00000000000${number}`
/** A second system of the Redfish controller, which is always off. */
export const otherSystem = `/redfish/v1/Systems/${systemId(2)}`

/** Its certificate is `bmc.crt` in its folder. */
export async function startRedfish({ folder, address, password, onSwitch }: Wiring): Promise<Controller> {
  const programs = pythonPackages('sushy-tools-2.2.0', 'sushy-tools==2.2.0')
  const [port, hookPort] = [await freePort(), await freePort()]
  const run = (program: string, words: string[], input = '') =>
    execFileSync(program, words, { cwd: folder, input, stdio: 'pipe', encoding: 'utf8' })
  mkdirSync(folder, { recursive: true })
  run('openssl', [
    ...'req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=bmc -keyout bmc.key -out bmc.crt'.split(' '),
    ...['-addext', `subjectAltName=IP:${address}`],
  ])
  const hash = 'import bcrypt, sys; print(bcrypt.hashpw(sys.stdin.buffer.read(), bcrypt.gensalt(4)).decode())'
  writeFileSync(join(folder, 'users'), `${username}:${run(join(programs, 'python'), ['-c', hash], password)}`)
  writeFileSync(
    join(folder, 'sushy.conf'),
    `SUSHY_EMULATOR_LISTEN_IP = '${address}'
SUSHY_EMULATOR_LISTEN_PORT = ${port}
SUSHY_EMULATOR_SSL_CERT = 'bmc.crt'
SUSHY_EMULATOR_SSL_KEY = 'bmc.key'
SUSHY_EMULATOR_AUTH_FILE = 'users'
SUSHY_EMULATOR_STATE_DIR = 'state'
SUSHY_EMULATOR_FAKE_DRIVER = True
EXTERNAL_NOTIFICATION_URL = 'http://127.0.0.1:${hookPort}'
SUSHY_EMULATOR_FAKE_SYSTEMS = [
  {'uuid': '${systemId(1)}', 'name': 'wired', 'power_state': 'On', 'external_notifier': True, 'nics': []},
  {'uuid': '${systemId(2)}', 'name': 'other', 'power_state': 'Off', 'external_notifier': False, 'nics': []},
]
`,
  )
  let isOn = true
  const hook = createServer(async (request, response) => {
    const now = ((await json(request)) as { power_state: string }).power_state === 'On'
    const hasChanged = now !== isOn
    isOn = now
    if (hasChanged) await onSwitch(now)
    response.writeHead(204).end()
  }).listen(hookPort, '127.0.0.1')
  const server = processOf(
    () =>
      spawn(join(programs, 'sushy-emulator'), ['--config', join(folder, 'sushy.conf')], {
        cwd: folder,
        env: {},
        stdio: 'ignore',
      }),
    () => accepts(address, port),
  )
  await server.start()
  return {
    ...server,
    agent: 'fence_redfish',
    options: { ip: address, ipport: port, username, systems_uri: `/redfish/v1/Systems/${systemId(1)}` },
    port,
    close: () => server.stop().finally(() => hook.close()),
  }
}

/** Installing the packages would load kernel modules on this host. */
const openIpmi = (): string =>
  installed('openipmi', (folder) => {
    // On Ubuntu 24.04 and Debian 13, the library's name ends in t64.
    execFileSync('apt-get', ['download', 'openipmi', '?name(^libopenipmi0)!?virtual', 'libpopt0'], {
      cwd: folder,
      stdio: 'pipe',
    })
    for (const name of readdirSync(folder))
      execFileSync('dpkg-deb', ['--extract', name, '.'], { cwd: folder })
  })

/** ipmi_sim calls it with `get power` or `set power 0`. */
const chassisScript = `#!/bin/sh
case "$1 $2" in
  'get power') echo "power:$(cat actual)" ;;
  'set power') printf %s "$3" >order && mv order wanted ;;
esac
`

export async function startIpmi({ folder, address, password, onSwitch }: Wiring): Promise<Controller> {
  const root = openIpmi()
  const port = await freePort()
  const write = (name: string, text: string): void => {
    writeFileSync(join(folder, 'new'), text, { mode: 0o700 })
    renameSync(join(folder, 'new'), join(folder, name))
  }
  mkdirSync(join(folder, 'state'), { recursive: true })
  write('chassis', chassisScript)
  for (const name of ['wanted', 'actual']) write(name, '1')
  write('board.emu', 'mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 1 1 0 0x80 0 0\nmc_enable 0x20\n')
  write(
    'lan.conf',
    `name "wired"
set_working_mc 0x20
startlan 1
  addr ${address} ${port}
  priv_limit admin
  allowed_auths_admin md5
  guid 0123456789abcdef0123456789abcdef
endlan
chassis_control "./chassis"
user 2 true "${username}" "${password}" admin 10 md5
`,
  )
  let applied = '1'
  const watching = setInterval(async () => {
    const wanted = readFileSync(join(folder, 'wanted'), 'utf8')
    if (wanted === applied) return
    applied = wanted
    await onSwitch(wanted === '1')
    write('actual', wanted)
  }, 200)
  const libraries = readdirSync(join(root, 'usr/lib')).map((name) => join(root, 'usr/lib', name))
  const server = processOf(
    () =>
      spawn(join(root, 'usr/bin/ipmi_sim'), ['-n', '-c', 'lan.conf', '-f', 'board.emu', '-s', 'state'], {
        cwd: folder,
        env: { PATH: process.env.PATH, LD_LIBRARY_PATH: libraries.join(':') },
        stdio: 'ignore',
      }),
    () =>
      eventually('ipmi_sim listens', 60_000, async () =>
        expect(readFileSync('/proc/net/udp', 'utf8')).toContain(`:${port.toString(16).toUpperCase()} `),
      ),
  )
  await server.start()
  return {
    ...server,
    agent: 'fence_ipmilan',
    options: { ip: address, ipport: port, username, lanplus: 1, cipher: 3 },
    port,
    close: () => server.stop().finally(() => clearInterval(watching)),
  }
}
