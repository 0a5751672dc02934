import { HoldfastError, InvalidInputError } from '../../common/errors.ts'
import { error } from '../../common/problems.ts'
import type { DeclaredFleet, Fleet } from '../../fleet/records.ts'
import { andList } from '../../spec/nearest.ts'
import type { Operation } from '../operation.ts'
import { changeDeclaredFleet, changeFleet, type FleetPlan } from './change.ts'

type Given = { [Field in 'hub' | 'members' | 'downAfterMs']?: Fleet[Field] | undefined }

const defaultDownAfterMs = 15_000

/** Repeating it continues. @throws HoldfastError `fleet-exists` if the fleet has other clusters */
export function createFleet(
  operation: Operation,
  name: string,
  { hub, members, downAfterMs }: Given & Pick<Fleet, 'hub' | 'members'>,
  carryOut: boolean,
): Promise<FleetPlan> {
  const change = async (former: DeclaredFleet | undefined): Promise<DeclaredFleet> => {
    if (!former)
      return { name, hub, members, drained: [], downAfterMs: downAfterMs ?? defaultDownAfterMs, apps: [] }
    if (former.hub === hub && former.members.join() === members.join())
      return { ...former, downAfterMs: downAfterMs ?? former.downAfterMs }
    throw new HoldfastError('fleet-exists', `The fleet ${name} already exists with other clusters`, {
      remedy: `Change it with \`holdfast update fleet ${name}\`, or choose another name.`,
      exitCode: 4,
    })
  }
  return changeFleet(operation, name, { change, carryOut })
}

export function updateFleet(
  operation: Operation,
  name: string,
  given: Given,
  carryOut: boolean,
): Promise<FleetPlan> {
  const change = (former: DeclaredFleet): DeclaredFleet => {
    const { hub = former.hub, members = former.members, downAfterMs = former.downAfterMs } = given
    return {
      ...former,
      hub,
      members,
      downAfterMs,
      drained: former.drained.filter((one) => members.includes(one)),
    }
  }
  return changeDeclaredFleet(operation, name, change, { carryOut })
}

export function setDrained(
  operation: Operation,
  name: string,
  member: string,
  isDrained: boolean,
): Promise<FleetPlan> {
  const change = (former: DeclaredFleet): DeclaredFleet => {
    if (!former.members.includes(member))
      throw new InvalidInputError(
        `${name} has no member "${member}"`,
        [],
        `Its members are ${andList(former.members)}.`,
      )
    return {
      ...former,
      drained: former.members.filter((one) => (one === member ? isDrained : former.drained.includes(one))),
    }
  }
  return changeDeclaredFleet(operation, name, change, {
    carryOut: true,
    check: async ({ reached }, { members, drained }) =>
      !isDrained || members.some((one) => reached.has(one) && !drained.includes(one))
        ? []
        : [error('members', 'no other member answers that could take its applications', 'Repair one first.')],
  })
}
