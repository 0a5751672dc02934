import { expect, test } from 'vitest'
import { redactor, withoutFreeTexts } from '../../../src/operations/support/redact.ts'

const redact = redactor([
  'hunter-two\n',
  'c0ffee-c0ffee-42,robot,1\n',
  'Xk29fq&Lm83zPw',
  'db:\n  password: "horsebattery"\n',
  '-----BEGIN EC PRIVATE KEY-----\nAAAAAAAA',
])

test.each([
  ['login with hunter-two failed', 'hunter-two'],
  [`auth ${btoa('hunter-two\n')}`, btoa('hunter-two\n').slice(0, 10)],
  ['password=Xk29fq&Lm83zPw', 'Lm83zPw'],
  ['tried horsebattery', 'horsebattery'],
  ['API_KEY=sesame1 DB_SECRET=sesame1', 'sesame1'],
  ['unknown c0ffee-c0ffee-42', 'c0ffee'],
  ['kubeadm join abcdef.0123456789abcdef', '0123456789abcdef'],
  ['proxy http://me:sesame@proxy:3128', 'sesame'],
  ['--oidc-client-secret=sesame1', 'sesame1'],
  ['{\\"password\\":\\"sesame1\\"}', 'sesame1'],
  ['GET /x?X-Amz-Signature=abcdef012345&y', 'abcdef012345'],
  ['Authorization: Bearer abcdefghijklmnop', 'abcdefghijklmnop'],
  ['eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJ4In0.c2ln', 'eyJzdWIiOiJ4In0'],
  ['-----BEGIN EC PRIVATE KEY-----\nMHcCAQEE\n', 'MHcCAQEE'],
])('%j loses its secret', (text, secret) => {
  expect(redact(text)).toContain('[removed]')
  expect(redact(text)).not.toContain(secret)
})

test('ordinary lines stay', () => {
  const line =
    'etcd main: https://10.0.0.2:2379 on master-a-x7k2p: join tokens: done; secret "coredns" not found'

  expect(redact(line)).toBe(line)
})

test('a declaration loses its files, scripts, values and variables', () => {
  const spec = {
    files: [{ path: '/etc/x', content: 'sesame' }],
    bootScripts: [{ name: 'one', script: 'sesame' }],
    charts: [{ name: 'shop', values: { a: 'sesame' } }],
    apiServer: {
      extraEnvs: [{ name: 'A', value: 'sesame' }],
      extraArgs: [
        { name: 'client-secret', value: 'sesame' },
        { name: 'v', value: 'kept' },
      ],
    },
  }

  const text = JSON.stringify(withoutFreeTexts({ cluster: { spec }, groups: [] }))

  expect(text).not.toContain('sesame')
  expect(text).toMatch(/\/etc\/x.*kept/)
})
