import { expect, test } from 'vitest'
import { declarationFromFlags } from '../../../src/spec/flags.ts'
import { validateDeclaration } from '../../../src/spec/validate.ts'

const spot = { mixedInstancesPolicy: { onDemandAboveBase: 0 } }
const oneZone = { zones: ['us-east-1a'] }

test.each([
  [{ rawDisks: [{ sizeGib: 10 }] }, []],
  [{ repair: { replace: false }, ...spot }, ['mixedInstancesPolicy']],
  [{ repair: { replace: false }, ...oneZone }, []],
  [spot, []],
])('a warning names the fields that let AWS terminate workers with data: %j', (settings, fields) => {
  const flags = { name: 'shop', cloud: 'aws', zones: ['us-east-1a', 'us-east-1b', 'us-east-1c'] }
  const { cluster, groups } = declarationFromFlags(flags).declaration
  const changed = groups.map((one) =>
    one.spec.role === 'node' ? { ...one, spec: { ...one.spec, ...settings } } : one,
  )

  const found = validateDeclaration({ cluster, groups: changed }).filter(({ message }) =>
    message.includes('terminate'),
  )

  expect(found.map(({ severity, path }) => [severity, path.split('.').at(-1)])).toEqual(
    fields.map((field) => ['warning', field]),
  )
})
