import { existsSync } from 'node:fs'
import { resolve } from 'node:path'

/** Test machines reach no registry, so tests run stand-ins unless this directory has the real programs. */
const folder = process.env.HOLDFAST_TEST_IMAGES

export const usesRealImages = !!folder

/** A file of that directory. docs/contributing/development.md lists them. */
export function realFile(name: string): string {
  const path = resolve(folder, name)
  if (!existsSync(path)) throw new Error(`HOLDFAST_TEST_IMAGES is set, but ${path} does not exist`)
  return path
}
