import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { goodHost } from '../clouds/local-acting/good-host.ts'
import { testCli } from './support.ts'

const cli = testCli()
afterAll(cli.remove)

const onUnfitHost = (command: string) =>
  cli.run(command.split(' '), { probes: { hostFacts: async () => ({ ...goodHost, loopControl: false }) } })

test('a preview fails if its plan would be refused, but storing a spec succeeds', async () => {
  const created = await onUnfitHost('create cluster try')
  const file = join(cli.cwd, 'try.yaml')
  writeFileSync(file, (await cli.run(['get', 'cluster', 'try', '--output=yaml'])).out)
  const replaced = await onUnfitHost(`replace -f ${file}`)

  const preview = await onUnfitHost('update cluster try --output=json')
  const applied = await onUnfitHost('update cluster try --yes')

  expect([created, replaced, preview, applied].map(({ code }) => code)).toEqual([0, 0, 2, 2])
  expect(JSON.parse(preview.out)).toMatchObject({
    state: 'planned',
    problems: expect.arrayContaining([expect.objectContaining({ severity: 'error' })]),
  })
})
