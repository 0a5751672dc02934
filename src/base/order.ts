/** For IDs and RFC 3339 times. The first call of `localeCompare` loads collation data, which slows a command's start. */
export const byCodePoints = (one: string, other: string): number => Number(one > other) - Number(one < other)
