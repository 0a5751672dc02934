import { z } from 'zod'

/** Fields with a description. Patterns and defaults in `meta` are for editors and readers; nothing enforces them here. */
export const text = (description: string, meta: Record<string, unknown> = {}) =>
  z.string().meta({ description, ...meta })

export const count = (description: string, meta: Record<string, unknown> = {}) =>
  z.int().meta({ description, ...meta })

export const list = (entry: string, description: string) => z.array(text(entry)).meta({ description })
