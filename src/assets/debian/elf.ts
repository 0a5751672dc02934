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

/** Reads a 64-bit little-endian ELF file, as elf(5) describes it. Unlike `ldd`, it runs nothing. Pure. */
export function elfNeeds(file: Buffer): ElfNeeds {
  if (file.toString('latin1', 0, 6) !== '\x7fELF\x02\x01') throw new Error('it is not a 64-bit ELF file')
  const word = (at: number): number => Number(file.readBigUInt64LE(at))
  const text = (at: number): string => file.toString('latin1', at, file.indexOf(0, at))
  const segments = Array.from({ length: file.readUInt16LE(56) }, (_, index) => {
    const at = word(32) + index * file.readUInt16LE(54)
    return { type: file.readUInt32LE(at), offset: word(at + 8), address: word(at + 16), size: word(at + 32) }
  })
  const { offset = 0, size = 0 } = segments.find(({ type }) => type === segmentTypes.dynamic) ?? {}
  const valuesOf = (tag: number): number[] =>
    Array.from({ length: size / dynamicEntryBytes }, (_, index) => offset + index * dynamicEntryBytes)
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
