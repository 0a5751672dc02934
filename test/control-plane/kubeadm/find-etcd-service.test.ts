import { describe, expect, test } from 'vitest'
import { refuseOtherEtcd } from '../../../src/control-plane/kubeadm/etcd/survey-external.ts'
import { readEtcdService } from '../../../src/control-plane/kubeadm/host/etcd-service.ts'
import { isPossible } from './empty-host.ts'
import { fakeRoot, program } from './fake-root.ts'

const serviceWith = (list: string, show: string) =>
  readEtcdService(
    fakeRoot(
      program('systemctl', `case "$*" in list-unit-files*) ${list} ;; *@.*) exit 1 ;; *) ${show} ;; esac`),
    ),
  )
const timeOut = 'echo Connection timed out >&2; exit 1'
const showEtcd = `echo 'ExecStart={ path=/bin/true ; argv[]=etcd --listen-client-urls=https://a:2379 ; ignore_errors=no }'; echo Id=$3`

describe.runIf(isPossible)("a host's etcd service", () => {
  test.each([0, 1])('is missing if systemctl lists none, and exits with %s', async (status) => {
    expect(await serviceWith(`exit ${status}`, timeOut)).toBeUndefined()
  })

  test('is found beside a template and a warning', async () => {
    const list = "echo Warning >&2; printf '%s enabled\\n' etcd-backup@.service etcd.service"

    expect(await serviceWith(list, showEtcd)).toMatchObject({ unit: 'etcd.service' })
  })

  test.each([
    ['list', timeOut, showEtcd],
    ['show', 'echo etcd.service enabled', timeOut],
  ])('is unknown if systemctl cannot %s it', async (_, list, show) => {
    await expect(serviceWith(list, show)).rejects.toThrow('Connection timed out')
  })
})

describe.runIf(isPossible)('a host without an etcd service', () => {
  const check = (ss: string) => refuseOtherEtcd(fakeRoot(program('ss', ss)))

  test('counts as reinstalled if nothing listens', async () => {
    await expect(check('echo LISTEN 0 128 0.0.0.0:22 0.0.0.0:*')).resolves.toBeUndefined()
  })

  test.each([
    ['a process listens', 'echo LISTEN 0 128 10.0.0.1:2379 0.0.0.0:*', 'a process on port 2379'],
    ['its ports are unknown', timeOut, 'Connection timed out'],
  ])('is refused if %s', async (_, ss, message) => {
    await expect(check(ss)).rejects.toThrow(message)
  })
})
