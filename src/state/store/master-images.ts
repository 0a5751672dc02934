import { type Format, jsonFormat } from '../../base/format.ts'
import { listOf, object, string } from '../../base/shape.ts'

/** Image archives that every new master downloads from its cloud and imports. A fleet's hub has its engine here. */
export interface MasterImages {
  /** SHA-256, hexadecimal. */
  archives: string[]
}

export const masterImagesFormat: Format<MasterImages> = jsonFormat(
  object<MasterImages>({ archives: listOf(string) }),
)
