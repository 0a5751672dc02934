import { BinaryReader, BinaryWriter, WireType } from '@bufbuild/protobuf/wire'

/** Reads and writes the protobuf messages in etcd's files. They have only varints and length-delimited fields. */

type Field = [number: number, value: bigint | Buffer]

const empty: Buffer = Buffer.alloc(0)

/** A missing field has protobuf's default. Bytes are views into the message. */
export class Message {
  readonly #fields: readonly Field[]

  constructor(fields: readonly Field[] = []) {
    this.#fields = fields
  }

  has(number: number): boolean {
    return this.#fields.some(([own]) => own === number)
  }

  /** Above 2^53 it is rounded. */
  number(number: number): number {
    return Number(this.bigint(number))
  }

  bigint(number: number): bigint {
    const found = this.#fields.findLast(([own, value]) => own === number && typeof value === 'bigint')
    return (found?.[1] as bigint | undefined) ?? 0n
  }

  bytes(number: number): Buffer {
    return this.all(number).at(-1) ?? empty
  }

  /** The numbers of the fields that are neither zero nor empty. */
  filled(): number[] {
    return this.#fields.flatMap(([number, value]) =>
      (typeof value === 'bigint' ? value : value.length) > 0 ? number : [],
    )
  }

  /** The values of a repeated field. */
  all(number: number): Buffer[] {
    const values: Buffer[] = []
    for (const [own, value] of this.#fields)
      if (own === number && typeof value !== 'bigint') values.push(value)
    return values
  }

  /** The same as messages. One that cannot be parsed is empty. */
  messages(number: number): Message[] {
    return this.all(number).map((bytes) => parseMessage(bytes) ?? new Message())
  }
}

/** `reader.bytes()` drops the upper bits of a damaged length. */
function readBytes(reader: BinaryReader, bytes: Buffer): Buffer {
  const length = Number(reader.uint64())
  reader.pos += length
  if (reader.pos > reader.len) throw new RangeError('it is truncated')
  return bytes.subarray(reader.pos - length, reader.pos)
}

/** Undefined if it is not such a message. @param lastField ends it, if other bytes follow */
export function parseMessage(bytes: Buffer, lastField?: number): Message | undefined {
  const [reader, fields] = [new BinaryReader(bytes), [] as Field[]]
  try {
    while (reader.pos < reader.len) {
      const [number, type] = reader.tag()
      if (type === WireType.Varint) fields.push([number, BigInt(reader.uint64())])
      else if (type === WireType.LengthDelimited) fields.push([number, readBytes(reader, bytes)])
      else return undefined
      if (number === lastField) break
    }
  } catch {
    return undefined
  }
  return new Message(fields)
}

export const numberField = (field: number, value: bigint | number): Buffer =>
  Buffer.from(
    new BinaryWriter()
      .tag(field, WireType.Varint)
      .uint64(BigInt.asUintN(64, BigInt(value)))
      .finish(),
  )

export const bytesField = (field: number, value: Buffer): Buffer =>
  Buffer.from(new BinaryWriter().tag(field, WireType.LengthDelimited).bytes(value).finish())
