import { structFormat } from '../../base/format.ts'
import { listOf, optional, string } from '../../base/shape.ts'

/** Image archives that every new master downloads from its cloud and imports, such as a fleet hub's engine. */
export const masterImagesFormat = structFormat({
  /** SHA-256, hexadecimal. */
  archives: listOf(string),
  /** Other masters skip the archives. */
  architecture: optional(string),
})
