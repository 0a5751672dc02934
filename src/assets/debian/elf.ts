import { HoldfastError } from '../../base/errors.ts'

/** What the loader needs to start a binary or to load a library. */
export interface ElfNeeds {
  /** The loader's path. Static binaries and libraries have none. */
  interpreter: string | undefined
  /** Names of libraries, such as `libc.so.6`. */
  libraries: string[]
}

const segmentTypes = { load: 1, dynamic: 2, interpreter: 3 } as const
const tags = { needed: 1, strings: 5 } as const
const dynamicEntryBytes = 16

/**
 * Reads a 64-bit little-endian ELF file, as elf(5) describes it. Unlike `ldd`, it runs nothing. Pure.
 * @throws HoldfastError `download-failed`
 */
export function elfNeeds(file: Buffer, path: string): ElfNeeds {
  const refuse = (reason: string): never => {
    throw new HoldfastError('download-failed', `${path} is not a usable ELF file: ${reason}.`)
  }
  const part = (at: number, bytes: number): Buffer =>
    at + bytes <= file.length ? file.subarray(at, at + bytes) : refuse('it points beyond its end')
  if (file.toString('latin1', 0, 6) !== '\x7fELF\x02\x01') refuse('it is not a 64-bit little-endian one')
  const half = (at: number): number => part(at, 2).readUInt16LE()
  const word = (at: number): number => Number(part(at, 8).readBigUInt64LE())
  const text = (at: number): string => {
    const length = file.subarray(at).indexOf(0)
    return length < 0 ? refuse('a name has no end') : part(at, length).toString('latin1')
  }
  const segments = Array.from({ length: half(56) }, (_, index) => {
    const at = word(32) + index * half(54)
    return {
      type: part(at, 4).readUInt32LE(),
      offset: word(at + 8),
      address: word(at + 16),
      size: word(at + 32),
    }
  })
  const { offset = 0, size = 0 } = segments.find(({ type }) => type === segmentTypes.dynamic) ?? {}
  const entryCount = part(offset, size).length / dynamicEntryBytes
  const valuesOf = (tag: number): number[] =>
    Array.from({ length: entryCount }, (_, index) => offset + index * dynamicEntryBytes)
      .filter((at) => word(at) === tag)
      .map((at) => word(at + 8))
  const [strings = 0] = valuesOf(tags.strings)
  const holder = segments.find(
    (one) => one.type === segmentTypes.load && one.address <= strings && strings < one.address + one.size,
  )
  const interpreter = segments.find(({ type }) => type === segmentTypes.interpreter)
  return {
    interpreter: interpreter && text(interpreter.offset),
    libraries: holder
      ? valuesOf(tags.needed).map((at) => text(strings - holder.address + holder.offset + at))
      : [],
  }
}
