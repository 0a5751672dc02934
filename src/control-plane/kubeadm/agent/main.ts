import { text } from 'node:stream/consumers'
import { printResponse, runProgram } from '../../../agent/program.ts'
import { dispatchTask } from '../../../agent/tasks/protocol.ts'

/** The agent for existing hosts. Its parts load lazily, to keep the resident process small. */
runProgram(async (name) => {
  if (name === undefined) return (await import('./resident.ts')).runResident()
  if (name === 'workloads') return (await import('./workloads.ts')).runHostWorkloads()
  if (name === 'may-reboot') return (await import('./master/reboot.ts')).answerMayReboot()
  const { tasks } = await import('./tasks.ts')
  const asked = { name, version: process.argv[3], input: (await text(process.stdin)) || 'null' }
  return printResponse(
    await dispatchTask<(request: never) => Promise<unknown>>(tasks, asked, (task, request) => task(request)),
  )
})
