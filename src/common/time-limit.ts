const leastMs = 5 * 60_000
/** A busy disk, or a tunnel that slows bulk transfers down. */
const slowestBytesPerSecond = 2 * 1024 ** 2

/** How long one pass over so much data may take: to copy, send, hash or encrypt it. */
export const timeLimitMs = (sizeBytes: number): number =>
  leastMs + Math.ceil((sizeBytes / slowestBytesPerSecond) * 1000)
