import { fromKubeconfig } from '../src/kube/api/api.ts'
import { surveyWorkloads } from '../src/kube/workloads/survey.ts'
import { openComparer } from '../src/operations/baseline/workloads.ts'

/** Takes a baseline and compares once, in a process of its own, so that its memory can be measured. */

/** As many workloads as a drain moves from a node with 40 pods. */
const moved = 40
const podsPerWorkload = 5

const api = await fromKubeconfig(process.argv[2] ?? '')
const beganMs = performance.now()
const { observed, workloads } = await surveyWorkloads(api, { broken: [], releases: [] })
const recordedMs = performance.now()
const comparer = openComparer(new Map([...observed].slice(moved)))
const recovered = new Set<string>()
await comparer.poll(api, { workloads }, recovered, false)
const comparedMs = performance.now()
api.close()
if (recovered.size !== Number(process.argv[3]) / podsPerWorkload)
  throw new Error(`${recovered.size} workloads were compared`)
process.stdout.write(
  JSON.stringify({
    recordSeconds: (recordedMs - beganMs) / 1000,
    compareSeconds: (comparedMs - recordedMs) / 1000,
    megabytes: process.resourceUsage().maxRSS / 1000,
  }),
)
