import { andList } from '../../spec/nearest.ts'
import type { Diagnosis, Finding } from './diagnose.ts'
import type { Facts } from './facts.ts'
import { ago } from './finding.ts'

/** A diagnosis as `host diagnose`, `host adopt` and `validate` print it. */

const capitalized = (text: string): string =>
  /^(the|an?|pods|other|certificates) /.test(text) ? text.replace(/^./, (first) => first.toUpperCase()) : text

const isProven = ({ chain }: Diagnosis): boolean => chain.every(({ state }) => state === 'passes')

export const headlineOf = (diagnosis: Diagnosis): string => {
  const {
    isApiUp,
    causes: [first],
  } = diagnosis
  if (!first && !isApiUp) return 'The API is down, and Holdfast does not know why.'
  if (!first)
    return isProven(diagnosis)
      ? 'The API is up, and the control plane works.'
      : 'The API is up as far as Holdfast can tell, but it could not test every link.'
  return isApiUp ? `The API is up, but ${first.problem}.` : `The API is down because ${first.problem}.`
}

const isOwnCommand = (command: string): boolean => command.startsWith('holdfast ')

/**
 * @param same the same finding on each host
 * @param shown all causes, in the order in which they are shown
 */
function detailsOf(same: readonly Finding[], shown: readonly Finding[] = same): string[] {
  const [first] = same as [Finding]
  const { evidence, fix: own } = first
  const earlier = shown.slice(0, shown.indexOf(first))
  // Holdfast's own commands cover all hosts.
  const isRepeated =
    own.commands.some(isOwnCommand) && earlier.some((one) => one.fix.commands.join() === own.commands.join())
  const fix = isRepeated ? { advice: 'The commands above fix this too.', commands: [], cost: '' } : own
  const hosts = [...new Set(same.map(({ host }) => host))]
  const where = fix.commands.every(isOwnCommand) ? 'Run' : `On ${andList(hosts)}, run`
  return [
    ...evidence,
    ...(hosts.length > 1 ? [`The same goes for ${andList(hosts.slice(1))}.`] : []),
    `Fix: ${fix.advice}${fix.commands.length > 0 ? ` ${where}:` : ''}`,
    ...fix.commands.map((command) => `  ${command}`),
    ...(fix.cost ? [`Cost: ${fix.cost}`] : []),
  ].map((line) => `  ${line}`)
}

/** Masters often share a cause, and then a fix. */
const grouped = (findings: readonly Finding[]): Finding[][] => [
  ...Map.groupBy(findings, ({ host, problem, fix }) =>
    JSON.stringify([problem.replaceAll(host, ''), fix.commands]),
  ).values(),
]

function dataLines({ etcdData }: Diagnosis): string[] {
  const texts = {
    present: 'is present, but not verified,',
    damaged: 'is damaged',
    missing: 'is missing',
    unknown: 'cannot be seen',
  }
  const parts = [...Map.groupBy(etcdData, ({ state }) => state)].map(
    ([state, same]) => `${texts[state]} on ${andList(same.map(({ host }) => host))}`,
  )
  return parts.length > 0
    ? [`etcd's data ${andList(parts)}. Do not run \`kubeadm reset\`, which deletes it.`]
    : []
}

export function describeDiagnosis(diagnosis: Diagnosis, { absent }: Pick<Facts, 'absent'>): string[] {
  const { isApiUp, causes, consequences, nextBoot, checked, changes } = diagnosis
  const groups = grouped(causes)
  const [first, ...more] = groups
  const isUnclear = causes.some(({ id }) => id === 'unknown') || (!first && !(isApiUp && isProven(diagnosis)))
  return [
    headlineOf(diagnosis),
    ...(first ? detailsOf(first, groups.flat()) : []),
    ...more.flatMap((same) => [`Also, ${same[0]?.problem}.`, ...detailsOf(same, groups.flat())]),
    ...(consequences.length > 0
      ? ['As a result:', ...consequences.map((line) => `  ${capitalized(line)}.`)]
      : []),
    ...[...Map.groupBy(first ? changes : [], ({ host }) => host)].flatMap(([host, some]) => [
      `What happened on ${host}:`,
      ...some.map(({ ageSeconds, what }) => `  ${ago(ageSeconds)}, ${what}.`),
    ]),
    ...grouped(nextBoot).flatMap((same) => [
      `After the next reboot, ${same[0]?.problem}.`,
      ...detailsOf(same),
    ]),
    ...absent.map(({ name, reason }) => `${name} was not examined: ${reason}`),
    ...(isUnclear
      ? [
          'Holdfast checked each host, its disks, and the files and addresses that its settings name, and:',
          ...checked.map((line) => `  ${capitalized(line)}.`),
        ]
      : []),
    ...(first || !isApiUp ? dataLines(diagnosis) : []),
  ]
}

/** For a check or an error, which has no room for the commands. */
export const oneLine = ({ problem, evidence, fix }: Finding): string =>
  [
    `${problem}.`,
    ...evidence.slice(0, 1),
    fix.advice,
    fix.commands.length > 0 && '`holdfast host diagnose` prints the commands',
  ]
    .filter(Boolean)
    .join(' ')
