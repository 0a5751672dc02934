import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { gitUrl, installGlobally, installInApp, pack, runIn } from '../../e2e/support/installed.ts'
import { homeFolder, kubeconfigFile } from '../../e2e/support/place.ts'

let folder: string
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), `holdfast-test-${process.pid}-`))
})

const timeout = 900_000

/** @returns a way to run the installed command, and what the demo printed */
async function expectDemo(command: string) {
  const holdfast = (words: string) =>
    runIn('/', [command, ...words.split(' ')], { HOLDFAST_HOME: homeFolder, KUBECONFIG: kubeconfigFile })
  onTestFinished(async () => {
    await holdfast('delete cluster demo --yes').finally(() =>
      rmSync(folder, { recursive: true, force: true }),
    )
  })

  const { stdout, stderr } = await holdfast('demo --egress none')
  console.log(stdout)

  for (const killed of ['a follower', 'the leader'])
    expect(stdout, stderr).toMatch(new RegExp(`^${killed} .* 0 of [1-9]\\d+ +[\\d.]+ s$`, 'm'))
  expect(stdout.match(/^ {2}application .* lost: 0 of [1-9]\d+$/gm), stderr).toHaveLength(2)
  expect(stderr).not.toContain('recover ')
  return { holdfast, stdout }
}

test('the demo runs from a git URL, installed in a project', { timeout }, async () => {
  await expectDemo(await installInApp(join(folder, 'app'), await gitUrl(folder)))
})

test('the demo runs from `npm pack`, installed globally, and again on its cluster', { timeout }, async () => {
  const { holdfast, stdout } = await expectDemo(
    await installGlobally(join(folder, 'global'), await pack(folder)),
  )

  const again = JSON.parse((await holdfast('demo --egress none -o json')).stdout)

  for (const { application } of [again.follower, again.leader]) {
    expect(stdout).toContain(application.url)
    expect(application.verdict).toMatchObject({ lost: [], unread: [], recovered: true })
  }
  expect((await holdfast('kubectl get nodes')).stdout.match(/ Ready /g)).toHaveLength(4)
  const components = JSON.parse((await holdfast('component status kubelet -o json')).stdout)
  expect(components).toMatchObject(Array(4).fill({ state: 'ready' }))
})

test('a global installation from a git URL, which npm would break, says what to do instead', async () => {
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))

  const installing = installGlobally(join(folder, 'global'), await gitUrl(folder))

  await expect(installing).rejects.toThrow('npm pack --silent GIT_URL')
})
