/** The output of a script that uses `printing`. */
export const printed = (values: Record<string, string | undefined>): string =>
  Object.entries(values)
    .flatMap(([name, value]) => (value ? `${name} ${Buffer.from(value).toString('base64')}` : []))
    .join('\n')
