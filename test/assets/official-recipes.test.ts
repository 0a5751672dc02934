import { execFileSync } from 'node:child_process'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { obtain } from '../../src/assets/recipe.ts'
import { assetContext, leafRecipes, obtainLeaves } from '../../src/assets/resolve.ts'
import { componentVersions } from '../../src/assets/versions.ts'
import { kubernetes } from '../../src/base/constants.ts'
import type { ProgressEvent } from '../../src/base/events.ts'
import { fillLeaves } from './filled-cache.ts'
import { publishedFor, releaseFiles } from './releases.ts'
import { scratch } from './scratch.ts'
import { files, serve } from './site.ts'

const versions = componentVersions(kubernetes.defaultVersion)
const recipes = leafRecipes(versions)

const published = publishedFor(versions)
const names = Object.keys(published) as (keyof typeof recipes)[]

/** Both official sites in one; of the assets that are named the file is another than its checksum says. */
async function site(wrong: readonly string[] = []): Promise<{ base: string; seen: string[] }> {
  const contents = await releaseFiles(Object.values(published).flat())
  for (const name of wrong) {
    const path = published[name]?.at(-1)?.path ?? ''
    contents[path] = Buffer.concat([contents[path] ?? Buffer.alloc(0), Buffer.from('!')])
  }
  const seen: string[] = []
  return { base: await serve(files(contents, seen)), seen }
}

/** A host with neither compilers nor Go, so that nothing can be built instead. */
async function contextFor(base: string, events: ProgressEvent[] = []) {
  const cache = await scratch()
  const context = await assetContext({
    kubernetesVersion: versions.kubernetes,
    cache,
    report: (event) => events.push(event),
    env: { PATH: await scratch() },
    sites: { kubernetes: base, github: base },
  })
  return { cache, context }
}

test('everything that is released anywhere is taken from there, and no more than that', async () => {
  const { base, seen } = await site()
  const { cache, context } = await contextFor(base)
  await fillLeaves(cache, names)

  const leaves = await obtainLeaves(versions, context)

  for (const name of names) {
    const { source, dir } = leaves[name]
    const programs = published[name]?.flatMap((one) => one.programs ?? [one.as ?? one.path]) ?? []
    const wanted = programs.map((path) => path.split('/').at(-1) ?? '').sort()
    expect(source, name).toBe('official')
    expect((await readdir(dir)).sort(), name).toEqual(wanted)
    for (const program of wanted) {
      expect(await readFile(join(dir, program), 'utf8')).toBe(`program ${program}`)
      execFileSync('test', ['-x', join(dir, program)])
    }
  }
  const expected = Object.values(published).flatMap((all) =>
    all.flatMap((one) => [one.checksumPath, one.path]),
  )
  // Two requests check whether the sites can be reached.
  expect(seen.slice(2).sort()).toEqual(expected.sort())
})

test.each(names)(
  'a file of %s that is not what was published is refused, and nothing of it is kept',
  async (name) => {
    const { base } = await site([name])
    const events: ProgressEvent[] = []
    const { cache, context } = await contextFor(base, events)

    const obtaining = obtain(recipes[name], context)

    const file = published[name]?.at(-1)?.path
    await expect(obtaining).rejects.toMatchObject({
      code: 'checksum-mismatch',
      message: expect.stringContaining(`${base}${file}`),
    })
    expect(await readdir(join(cache, 'assets', name))).toEqual([])
    expect(events.filter((event) => event.type === 'warning')).toEqual([])
  },
)
