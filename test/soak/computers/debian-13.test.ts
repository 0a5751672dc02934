import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { kubeletTunables } from '../../../src/clouds/local/machine/boot.ts'
import { onHost, userHome } from '../../e2e/support/debian-13.ts'
import { mustRun } from '../../e2e/support/holdfast.ts'
import { changedSettings, printSettings } from '../../e2e/support/kernel-settings.ts'
import { type OtherComputer, startOtherComputer } from '../../e2e/support/other-computer.ts'
import { base, home } from '../../e2e/support/place.ts'
import { eventually } from '../../e2e/support/wait.ts'

const dir = join(base, 'debian-13')
const localFolder = `${userHome}/.local/share/holdfast/local`
const password = 'rumpel$tilt@skin'
const proxy = `tester:${encodeURIComponent(password)}@127.0.0.1:3128`
const image = 'registry.example.test/pause:1'

let computer: OtherComputer
let settingsBefore: string

const run = async (script: string): Promise<string> => (await computer.run(script)).trim()
const holdfast = (words: string): Promise<string> => computer.run(`./holdfast ${words}`, 480_000)

async function masters(): Promise<string[]> {
  const nodes = await holdfast(
    'kubectl --name try get nodes -l node-role.kubernetes.io/control-plane -o name',
  )
  return nodes.trim().replaceAll('node/', '').split('\n')
}

/** A laptop in a company: a VPN takes all traffic, and a proxy on loopback shows certificates of the company's CA. */
const joinCompany = (pause: string): string => `
sudo ip link add vpn0 type veth peer name vpn1
sudo ip link set vpn0 up
sudo ip link set vpn1 up
for half in 0.0.0.0/1 128.0.0.0/1; do sudo ip route add $half dev vpn0; done
node=$PWD/node_modules/.bin/node script=$PWD/test/e2e/support/company-proxy.ts
mkdir -p ~/company/image && cd ~/company
sudo cat ${pause} | tar -x -C image
printf %s 'tester:${password}' >login
openssl req -x509 -newkey rsa:2048 -nodes -days 1 -keyout key.pem -out cert.pem \\
  -subj /CN=company -addext subjectAltName=DNS:registry.example.test
sudo cp cert.pem /usr/local/share/ca-certificates/company.crt
sudo update-ca-certificates
sudo systemd-run --unit=company-proxy $node $script $PWD`

beforeAll(async () => {
  await mustRun(['assets', 'fetch'])
  computer = await startOtherComputer({ dir, cache: home().cache })
  await run(
    joinCompany(await run(`sudo find ${userHome}/.cache/holdfast/assets -name '*pause*.tar' -print -quit`)),
  )
  settingsBefore = await run(printSettings)
})

afterAll(async () => {
  await computer?.stop()
  await onHost('rm', '-rf', '--one-file-system', dir)
})

test('where sudo must not be used, one line says that root is needed', async () => {
  const said = await run(
    'HOLDFAST_SUDO=0 HOLDFAST_HOME=~/plain HOLDFAST_CACHE=~/plain ./holdfast up try 2>&1 || echo "exit $?"',
  )

  expect(said).toMatch(/^Error: The local cloud needs root[^\n]*\nexit 2$/)
})

test('up works with another libc, under systemd, behind a VPN and with the cache on another mount', async () => {
  expect(await run('. /etc/os-release; echo $VERSION_ID $(ps -o comm= -p 1)')).toBe('13 systemd')

  await computer.run(`export HTTPS_PROXY='${proxy}'; ./holdfast up try --workers 0`, 540_000)

  expect(await masters()).toHaveLength(3)
})

test('it changes only the kernel settings that the documentation lists', async () => {
  const { unlisted } = changedSettings(settingsBefore, await run(printSettings))

  // Any other kubelet on this kernel may set these at any time. The test with a virtual machine compares them.
  const shared = kubeletTunables.map((name) => name.replaceAll('/', '.'))
  expect(unlisted.filter((change) => !shared.some((name) => change.startsWith(`${name}:`)))).toEqual([])
})

test('each machine has its own control group in every hierarchy, and a scope without a limit of tasks', async () => {
  for (const id of await masters()) {
    const pid = await run(`pgrep -o -f '^systemd-nspawn .*--hostname=${id}'`)
    const groups = (await run(`cat /proc/${pid}/cgroup`)).split('\n')
    const scope = await run(`ps -o unit= -p ${pid}`)

    expect(groups.filter((line) => !line.includes(id))).toEqual([])
    expect(await run(`systemctl show --value -p TasksMax ${scope}`)).toBe('infinity')
    expect(await run(`systemctl show --value -p CPUWeight ${scope}`)).toBe('400')
  }
})

test('machines pull through the proxy, and its password stays out of logs and arguments', async () => {
  await holdfast(`kubectl --name try run pulled --image=${image}`)

  await holdfast('kubectl --name try wait --for=condition=Ready pod/pulled --timeout=3m')

  expect(await run('sudo journalctl -q -o cat -u company-proxy')).toContain('registry.example.test:443')
  expect(await run('ps -e -ww -o args')).not.toContain('rumpel')
  const found = await run(
    `sudo grep -rlsI --exclude-dir=containerd --exclude-dir=templates --exclude='*.img' rumpel ${localFolder}/.. || :`,
  )
  expect(found.split('\n').filter((path) => !/\/(outside\/proxy|proxy\.env)$/.test(path))).toEqual([])
  for (const id of await masters())
    expect(await holdfast(`shell ${id} -- journalctl -q`)).not.toContain('rumpel')
})

test('a killed leader is replaced without losing a write, and the new machine copies no images', async () => {
  // It exits with 1 if a busy host misses a time limit.
  const report = JSON.parse(await holdfast('drill kill-master try --leader --output json || [ $? = 1 ]'))

  expect(report.verdict.lost).toEqual([])
  expect(report.verdict.acknowledged).toBeGreaterThan(40)
  expect(report.missing).toBeUndefined()
  console.log(report.judgement)
  await holdfast('validate cluster try --wait 3m')
  const inodes = `sudo find ${localFolder} -path '*/blobs/sha256/*' -size +10M -printf '%f %i\\n' | sort -u`
  const blobs = (await run(inodes)).split('\n').map((line) => line.split(' ')[0])
  expect(blobs.length).toBeGreaterThan(1)
  expect(new Set(blobs).size).toBe(blobs.length)
})

test('a machine reboots again and again in a scope of the same name', async () => {
  const before = await masters()
  const [id] = before
  const firstProcess = (): Promise<string> => run(`pgrep -o -f '^systemd-nspawn .*--hostname=${id}'`)

  for (let round = 0; round < 3; round++) {
    const old = await firstProcess()
    await holdfast(`shell ${id} reboot || :`)
    await eventually('it has booted again', 120_000, async () => {
      expect(await firstProcess()).not.toBe(old)
      await holdfast(`shell ${id} -- systemctl is-active multi-user.target`)
    })
  }

  await holdfast('validate cluster try --wait 3m')
  expect(await masters()).toEqual(before)
})

test('delete leaves no scope, control group, device or file of the local cloud', async () => {
  await holdfast('delete cluster try --yes')

  await eventually('everything is gone', 30_000, async () => {
    expect(await run("systemctl list-units --all --no-legend 'hf-*'")).toBe('')
    expect(await run("sudo find /sys/fs/cgroup /sys/class/net -name 'hf-*'")).toBe('')
    expect(await run(`sudo find ${localFolder} 2>/dev/null || :`)).toBe('')
  })
})
