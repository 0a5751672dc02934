import { BaseSequencer, type TestSpecification } from 'vitest/node'
import { inOrder } from '../../areas.ts'

export class InOrder extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    return [...files].sort((one, other) => inOrder(one.moduleId, other.moduleId))
  }
}
