// Answers each line of standard input, a request and policies in JSON, with a line that has IAM's decision.
// It finds its package through NODE_PATH.
const { createInterface } = require('node:readline')
const { runUnsafeSimulation } = require('@cloud-copilot/iam-simulate')

const accountId = '123456789012'

createInterface({ input: process.stdin }).on('line', (line) => {
  const { policies, action, resource, context } = JSON.parse(line)
  const simulation = {
    request: {
      principal: `arn:aws:iam::${accountId}:role/caller`,
      action,
      resource: { resource, accountId },
      contextVariables: context,
    },
    identityPolicies: policies.map((policy, at) => ({ name: `policy ${at}`, policy })),
    serviceControlPolicies: [],
    resourceControlPolicies: [],
  }
  process.stdout.write(`${runUnsafeSimulation(simulation, {})}\n`)
})
