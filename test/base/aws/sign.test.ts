import { expect, test } from 'vitest'
import { signed, signedPath } from '../../../src/base/aws/sign.ts'

const credentials = {
  accessKeyId: 'AKIAIOSFODNN7EXAMPLE',
  secretAccessKey: 'wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY',
}
const now = new Date('2013-05-24T00:00:00Z')
const request = { service: 's3', method: 'GET', host: 'examplebucket.s3.amazonaws.com' } as const

// https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html
test.each([
  [
    'an object with a range',
    { ...request, path: '/test.txt', headers: { range: 'bytes=0-9' } },
    'f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41',
  ],
  [
    'a list',
    { ...request, path: '/', query: { 'max-keys': '2', prefix: 'J' } },
    '34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7',
  ],
])('AWS’s own example of a signature: %s', (_, example, signature) => {
  const { authorization } = signed(example, 'us-east-1', credentials, now).headers

  expect(authorization).toContain(`Signature=${signature}`)
})

test('a signed path is what AWS’s own library (botocore) makes of it', () => {
  const query = { instanceConnectEndpointId: 'eice-1', remotePort: '22', privateIpAddress: '10.0.0.5' }
  const tunnel = {
    service: 'ec2-instance-connect',
    host: 'eice-1.example.com',
    path: '/openTunnel',
    query,
  } as const

  const path = signedPath(tunnel, 'eu-central-1', { ...credentials, sessionToken: 'a/token+' }, now)

  expect(path).toContain('&X-Amz-Signature=6368c9be93defc5a3f562b82dea05e377e581b92cc2d053284f9557cbc6c8018')
})
