import { appendFileSync, existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { execa } from 'execa'
import { parse } from 'yaml'
import { withTemporaryFolder } from '../../../src/base/system/files.ts'

export interface Slice {
  name: string
  /** A Ginkgo label filter. Only conformance specs are selected. */
  labels: string
  /** How many specs run at once. */
  processes: number
}

export interface Suite {
  binaries: string
  /** The home and working directory of the suite and its kubectl. */
  work: string
  /** Gets `SLICE.log` and Ginkgo's `SLICE.json`. */
  reports: string
}

/** An entry of Ginkgo's JSON report: a spec, or a hook of the suite. */
interface SpecReport {
  ContainerHierarchyTexts: string[] | null
  LeafNodeType: string
  LeafNodeText: string
  State: string
  Failure?: { Message: string; Location: { FileName: string; LineNumber: number } }
}

export const sliceTimeoutMinutes = 60
const progressEveryMs = 30_000

const readReport = (file: string): SpecReport[] =>
  JSON.parse(readFileSync(file, 'utf8'))[0]?.SpecReports ?? []

const nameOf = (spec: SpecReport): string =>
  [...(spec.ContainerHierarchyTexts ?? []), spec.LeafNodeText].filter(Boolean).join(' ') || spec.LeafNodeType

const passedIn = (report: SpecReport[]): string[] =>
  report.filter((spec) => spec.LeafNodeType === 'It' && spec.State === 'passed').map(nameOf)

/** The caller's proxy, kubeconfig and KUBE_TEST_* variables must not reach the suite. */
function ginkgo({ binaries, work }: Suite, { labels }: Slice, flags: string[], suiteFlags: string[] = []) {
  const common = ['--no-color', '--silence-skips', `--label-filter=Conformance && (${labels})`]
  const words = [...common, ...flags, join(binaries, 'e2e.test'), '--', '--provider=skeleton', ...suiteFlags]
  const env = { PATH: process.env.PATH, HOME: work, TMPDIR: work }
  return execa(join(binaries, 'ginkgo'), words, {
    cwd: work,
    env,
    extendEnv: false,
    all: true,
    reject: false,
  })
}

/** The specs that Kubernetes requires for conformance, from its conformance.yaml. */
export async function requiredSpecs({ binaries }: Suite): Promise<string[]> {
  const { stdout } = await execa(join(binaries, 'e2e.test'), ['--list-conformance-tests'])
  return parse(stdout).map(({ codename }: { codename: string }) => codename)
}

/** Needs no cluster. */
export const specsOf = (suite: Suite, slice: Slice): Promise<string[]> =>
  withTemporaryFolder(join(suite.work, 'dry-run-'), async (dir) => {
    const ran = await ginkgo(suite, slice, ['--dry-run', `--output-dir=${dir}`, '--json-report=specs.json'])
    if (ran.failed) throw ran
    return passedIn(readReport(join(dir, 'specs.json')))
  })

/** Runs each spec once. Returns a message for each failed hook, and each spec that failed, was skipped or never ran. */
export async function runSlice(
  suite: Suite,
  slice: Slice,
  cluster: { kubeconfig: string; kubectl: string },
): Promise<string[]> {
  const specs = await specsOf(suite, slice)
  const [log, json] = ['log', 'json'].map((kind) => join(suite.reports, `${slice.name}.${kind}`))
  mkdirSync(suite.reports, { recursive: true })
  for (const file of [log, json]) rmSync(file, { force: true })
  console.log(`${slice.name}: ${specs.length} specs, ${slice.processes} at a time; see ${log}`)

  const output = ['-v', `--output-dir=${suite.reports}`, `--json-report=${slice.name}.json`]
  const running = ginkgo(
    suite,
    slice,
    [...output, `--procs=${slice.processes}`, `--timeout=${sliceTimeoutMinutes}m`],
    [`--kubeconfig=${cluster.kubeconfig}`, `--kubectl-path=${cluster.kubectl}`, '--disable-log-dump'],
  )
  let [done, failed] = [0, 0]
  const ticker = setInterval(
    () => console.log(`${slice.name}: ${done} of ${specs.length} done, ${failed} failed`),
    progressEveryMs,
  ).unref()
  for await (const line of running.iterable({ from: 'all' })) {
    appendFileSync(log, `${line}\n`)
    if (line.startsWith('•')) done++
    if (/^•\S* \[[A-Z]/.test(line)) failed++
  }
  clearInterval(ticker)

  const ran = await running
  const report = existsSync(json) ? readReport(json) : []
  console.log(
    `${slice.name}: ${passedIn(report).length} of ${specs.length} passed in ${Math.round(ran.durationMs / 1000)} s`,
  )
  const failures = failuresIn(report, specs)
  return ran.failed && failures.length === 0 ? [`Ginkgo failed; see ${log}`] : failures
}

function failuresIn(report: SpecReport[], specs: string[]): string[] {
  const messages = new Map<string, string>()
  for (const spec of report) {
    if (!spec.Failure) continue
    const { Message, Location } = spec.Failure
    messages.set(
      nameOf(spec),
      `${spec.State} at ${Location.FileName}:${Location.LineNumber}: ${Message.slice(0, 2000)}`,
    )
  }
  const passed = passedIn(report)
  for (const name of specs)
    if (!passed.includes(name) && !messages.has(name)) messages.set(name, 'did not run')
  return [...messages].map(([name, message]) => `${name}\n  ${message}`)
}
