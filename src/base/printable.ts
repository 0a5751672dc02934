/** Replaces control and formatting characters with a space, so that text from a host cannot control a terminal. */
export const printable = (text: string): string => text.replaceAll(/[\p{Cc}\p{Cf}]+/gu, ' ')
