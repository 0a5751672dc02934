import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { startMoto, whyNoMoto } from '../aws-emulator/moto.ts'
import { type OtherComputer, otherComputer, there } from '../base/system/other-computer.ts'

describe.runIf(process.getuid?.() === 0)('without root, /proc and GNU’s programs', () => {
  let computer: OtherComputer
  const env = {
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_ACCESS_KEY_ID: 'test',
    AWS_SECRET_ACCESS_KEY: 'test',
    AWS_REGION: 'us-east-1',
  }
  beforeEach(() => {
    computer = otherComputer()
  })
  afterEach(() => computer.remove())

  const mustRun = async (command: string): Promise<string> => {
    const { code, out, err } = await computer.holdfast(...command.split(' '))
    expect(code, `${command}\n${err}`).toBe(0)
    return out
  }

  test.skipIf(whyNoMoto())('a cluster on AWS is declared, planned and deleted', async () => {
    const moto = await startMoto()
    onTestFinished(moto.stop)
    await fetch(`${moto.endpoint}/my-state`, { method: 'PUT' })
    computer.remove()
    computer = otherComputer({
      ...env,
      AWS_ENDPOINT_URL: moto.endpoint,
      HOLDFAST_STATE_STORE: 's3://my-state',
    })

    const plan = JSON.parse(await mustRun('create cluster try --cloud aws --zones us-east-1a -o json'))
    const machines = JSON.parse(await mustRun('get machines try -o json'))
    await mustRun('delete cluster try --yes')

    expect(plan.steps).toContainEqual(expect.objectContaining({ action: 'apply-stack' }))
    expect(machines).toEqual([])
    expect(JSON.parse(await mustRun('get clusters -o json'))).toEqual([])
  })

  test('up says that the local cloud needs Linux, and nothing else', async () => {
    const { code, out } = await computer.holdfast('up')
    const declared = await computer.holdfast('create', 'cluster', 'try', '-o', 'json')

    expect([code, out]).toEqual([2, ''])
    expect(JSON.parse(declared.out).problems).toMatchObject([{ message: expect.stringContaining('Linux') }])
  })

  test('ssh reaches a host, and its failure is explained', async () => {
    let greeting = ''
    const server = createServer((socket) =>
      socket.once('data', (data) => {
        greeting = String(data)
        socket.destroy()
      }),
    )
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => void server.close())
    const { port } = server.address() as AddressInfo

    const { out } = await computer.holdfast(
      'host',
      'adopt',
      '127.0.0.1',
      '--port',
      String(port),
      '-o',
      'json',
    )

    expect(greeting).toMatch(/^SSH-2/)
    expect(JSON.parse(out).error.code).toBe('host-unreachable')
  })

  test('each lock keeps another process out, until its holder is killed', async () => {
    const from = (path: string) => `await import('${there.project}/src/${path}.ts')`
    const script = computer.give(
      'locks.mjs',
      `const { withHostLock } = ${from('base/system/host-lock')}
      const { withKubeconfigLock } = ${from('state/pki/kubeconfig-lock')}
      const { withOperationLock } = ${from('operations/lock')}
      const { openFileStore } = ${from('state/store/file')}
      const stop = new AbortController()
      const operation = { store: openFileStore('store'), stop: stop.signal, report: () => stop.abort() }
      const locks = [
        (action) => withHostLock('host.lock', { timeoutMs: 100 }, action),
        (action) => withKubeconfigLock('config', action, 100),
        (action) => withOperationLock(operation, 'try', action),
      ]
      const hold = (lock) => new Promise((taken) => {
        lock(() => new Promise(() => taken('held'))).catch((error) => taken(error.code))
      })
      console.log((await Promise.all(locks.map(hold))).join(' '))
      process.stdin.resume()`,
    )
    const start = async () => {
      const child = computer.start([`${there.project}/node_modules/.bin/node`, script])
      onTestFinished(() => void child.kill('SIGKILL'))
      const [said] = await Promise.race([once(child.stdout, 'data'), once(child.stderr, 'data')])
      return { child, said: String(said).trim() }
    }

    const first = await start()
    const second = await start()
    first.child.kill('SIGKILL')
    await once(first.child, 'exit')
    const third = await start()

    expect([first.said, second.said, third.said]).toEqual([
      'held held held',
      'lock-timeout kubeconfig-locked interrupted',
      'held held held',
    ])
  })
})
