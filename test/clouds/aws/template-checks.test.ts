import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { type App, Validations } from 'aws-cdk-lib/core'
import { AwsSolutionsChecks } from 'cdk-nag'
import { expect, test } from 'vitest'
import { motoPrograms } from '../../aws-emulator/installed.ts'
import { whyNoMoto } from '../../aws-emulator/moto.ts'
import { declared, everything, templateOf, withWorkers } from './template.ts'

/** Synthesis fails if the stack breaks a rule of CDK or cdk-nag. */
function addRules(app: App): void {
  app.node.setContext('@aws-cdk/core:validateAgainstDefaultRules', true)
  Validations.of(app).addPlugins(new AwsSolutionsChecks(app))
}

const spot = {
  maxSize: 9,
  mixedInstancesPolicy: { instances: ['t3.medium', 't3a.medium'], onDemandAboveBase: 0 },
}
const withRole = { discoveryStore: 's3://keys', serviceAccounts: [{ namespace: 'shop', name: 'web' }] }
/** Everything on, and the least there can be. */
const declarations = [everything, withWorkers(declared({ topology: 'public' }, withRole), spot)]

test('CDK and cdk-nag find nothing wrong', () => {
  for (const declaration of declarations) templateOf(declaration, {}, addRules)
})

test.skipIf(whyNoMoto())('cfn-lint finds nothing wrong', () => {
  const exceptions = {
    W3005: 'machines depend on the routes of their subnet, and CDK names the subnet with them',
    W3010: 'a master stays in the zone of its volumes, so zones are chosen when a cluster is declared',
  }
  const lint = (template: object) =>
    execFileSync(join(motoPrograms(), 'cfn-lint'), ['--ignore-checks', ...Object.keys(exceptions), '--'], {
      input: JSON.stringify(template),
      encoding: 'utf8',
    })

  for (const declaration of declarations) expect(lint(templateOf(declaration))).toBe('')
})
