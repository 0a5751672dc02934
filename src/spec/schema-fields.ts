import { z } from 'zod'

/** Fields with a description. Patterns and defaults in `meta` are for editors and docs, and are not enforced here. */
export const text = (description: string, meta: Record<string, unknown> = {}) =>
  z.string().meta({ description, ...meta })

export const count = (description: string, meta: Record<string, unknown> = {}) =>
  z.int().meta({ description, ...meta })

export const list = (entry: string, description: string) => z.array(text(entry)).meta({ description })

export const durationRemedy = 'Use a duration such as 90s, 5m, 1h or 3d.'

export const duration = (description: string, preset: string) => {
  const error = durationRemedy
  return (
    z
      .string({ error })
      .regex(/^(\d{1,6}[smh]|\d{1,4}d)+$/, { error })
      // Agents of earlier releases read the stored spec, and know no days.
      .overwrite((given) => given.replaceAll(/(\d+)d/g, (_, days) => `${24 * days}h`))
      .meta({ description, default: preset })
      .optional()
  )
}
