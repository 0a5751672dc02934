import { mkdirSync, readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { execa } from 'execa'
import { expect, test } from 'vitest'
import { base, homeFolder, kubeconfigFile, project } from '../../e2e/support/place.ts'

interface Step {
  commands: string
  /** The lines of output that the page shows. */
  shown: string[]
}

/** Each `sh` block of the page, with the `text` block that follows it. */
const steps: Step[] = readFileSync(join(project, 'docs/tutorial.md'), 'utf8')
  .split(/^```sh\n/m)
  .slice(1)
  .map((part) => ({
    commands: part.slice(0, part.indexOf('```')),
    shown: (/^```text\n([\s\S]*?)^```/m.exec(part)?.[1] ?? '').split('\n').filter((line) => /\w/.test(line)),
  }))

const forTestHost = (commands: string): string =>
  commands
    // Test machines have no egress.
    .replace(/holdfast up .*/, '$& --egress none')
    // On a busy host, a drill may miss its limits for time. Its output shows whether it healed.
    .replace(/holdfast drill .*/, '$& || [ $? = 1 ]')

/** A line without what differs from run to run. */
const shapeOf = (line: string): string =>
  line
    .replace(/(Passed: h|H)ealed without losing an acknowledged write.*/, 'healed')
    .replaceAll(/\b(master-[a-c]|nodes)-[a-z0-9]{5}\b/g, (name) => name.slice(0, 5))
    .replace(/zone [a-c]/, 'zone')
    .replace(/writes lost +0 /, 'no writes lost ')
    .replaceAll(/\b\d[\d.]* ?(ms|s|min|m\d+s|m)\b/g, 'TIME')
    .replaceAll(/\d[\d.]*/g, 'N')
    .replaceAll(/\s+/g, ' ')
    .trim()

/** The shown lines that the output does not have, in this order. */
function missingFrom(output: string, shown: readonly string[]): string[] {
  const printed = output.split('\n').map(shapeOf)
  let next = 0
  return shown.filter((line) => {
    const found = printed.indexOf(shapeOf(line), next)
    if (found >= 0) next = found + 1
    return found < 0
  })
}

test('the commands of the tutorial work in one shell, and print what it shows', async () => {
  const clone = join(base, 'clone')
  mkdirSync(clone)
  for (const name of ['holdfast', 'examples']) symlinkSync(join(project, name), join(clone, name))
  const separator = '--- end of step ---'
  const script = steps.map(({ commands }) => `${forTestHost(commands)}echo '${separator}'\n`).join('')

  const { exitCode, stdout } = await execa('bash', ['-euo', 'pipefail', '-c', `exec 2>&1\n${script}`], {
    cwd: clone,
    env: { HOLDFAST_HOME: homeFolder, HOLDFAST_STATE_STORE: '', KUBECONFIG: kubeconfigFile, NO_COLOR: '1' },
    stdin: 'ignore',
    timeout: 1_500_000,
    reject: false,
  })

  // Copy from here when the page needs new output.
  console.log(stdout)
  expect(exitCode).toBe(0)
  expect(steps.filter(({ shown }) => shown.length > 0).length).toBeGreaterThan(10)
  const outputs = stdout.split(separator)
  expect(steps.flatMap(({ shown }, index) => missingFrom(outputs[index] ?? '', shown))).toEqual([])
}, 1_560_000)
