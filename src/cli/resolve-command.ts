import type { Command, Option } from 'commander'

/** Which command and options some words lead to. */
export interface Place {
  command: Command
  /** Commands as typed: `drill`, `kill-control-plane`. */
  path: string[]
  /** The command's arguments so far. */
  operands: string[]
  /** Options with their values, including those before the command. The last value counts. */
  values: Map<string, string>
  /** The option that the next word would be the value of. */
  pending: Option | undefined
  /** The number of words that belong to Holdfast itself. */
  own: number
  /** Whether the rest belongs to another program (`kubectl get`, `shell MACHINE ip`) or follows `--`. */
  passedOn: boolean
}

/**
 * Everything after the first argument of these commands belongs to another program: `kubectl get …`, `shell MACHINE
 * ip …`.
 */
const handingOn = ['kubectl', 'shell']

/** Resolves words the way they will be parsed. Never fails: unknown words are skipped. */
export function resolveCommand(program: Command, words: readonly string[]): Place {
  const place: Place = {
    command: program,
    path: [],
    operands: [],
    values: new Map(),
    pending: undefined,
    own: 0,
    passedOn: false,
  }
  for (const word of words) {
    if (place.passedOn) place.operands.push(word)
    else if (place.pending) give(place, place.pending, word)
    else if (word === '--') place.passedOn = true
    else if (/^-./.test(word)) takeOption(place, word)
    else takeWord(place, word)
    if (!place.passedOn) place.own++
  }
  return place
}

function takeOption(place: Place, word: string): void {
  const { options } = place.command
  const named = options.find(({ long, short }) => word === long || word === short)
  if (named) {
    if (named.required) place.pending = named
    return
  }
  for (const option of options.filter(({ required }) => required)) {
    if (option.long && word.startsWith(`${option.long}=`))
      give(place, option, word.slice(option.long.length + 1))
    else if (option.short && word.startsWith(option.short))
      give(place, option, word.slice(option.short.length))
  }
}

function give(place: Place, option: Option, value: string): void {
  place.values.set(option.attributeName(), value)
  place.pending = undefined
}

function takeWord(place: Place, word: string): void {
  const { command, operands } = place
  const verb = operands.length === 0 ? verbOf(command, word) : undefined
  if (verb) {
    place.command = verb
    place.path.push(word)
    return
  }
  operands.push(word)
  place.passedOn = handingOn.includes(command.name())
}

const verbOf = (command: Command, word: string): Command | undefined =>
  command.commands.find((verb) => verb.name() === word || verb.aliases().includes(word))
