/** HTML or SVG that needs no more escaping. */
export interface Markup {
  readonly markup: string
}

type Part = string | number | Markup | readonly Markup[]

const escaped = (text: string): string => text.replace(/[&<>"']/g, (one) => `&#${one.charCodeAt(0)};`)

function textOf(part: Part): string {
  if (typeof part === 'number') return String(Math.round(part * 10) / 10)
  if (typeof part === 'string') return escaped(part)
  return 'markup' in part ? part.markup : part.map(textOf).join('')
}

/** A template in which every string stays text. */
export const html = (fixed: TemplateStringsArray, ...parts: Part[]): Markup => ({
  markup: fixed.map((text, index) => text + textOf(parts[index] ?? '')).join(''),
})
