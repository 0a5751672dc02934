import { html } from '../src/base/markup.ts'

export interface Comparison {
  label: string
  /** Seconds. */
  holdfast: number
  kubeadm: number
}

const [width, labelWidth, barWidth, rowHeight] = [680, 230, 320, 52]

/** Two bars per task. Each row has its own scale, because an upgrade takes far longer than the other tasks. */
export function renderChart(rows: readonly Comparison[]): string {
  const drawn = rows.map(({ label, holdfast, kubeadm }, index) => {
    const top = 14 + index * rowHeight
    const bar = (name: string, seconds: number, y: number, colour: string) => {
      const length = (barWidth * seconds) / Math.max(holdfast, kubeadm)
      return html`<rect x="${labelWidth}" y="${y}" width="${length}" height="17" fill="${colour}"/><text x="${labelWidth + length + 6}" y="${y + 13}">${name} ${Math.round(seconds)} s</text>`
    }
    return html`<text x="12" y="${top + 23}" font-weight="bold">${label}</text>${bar('Holdfast', holdfast, top, '#1f6feb')}${bar('kubeadm', kubeadm, top + 19, '#afb8c1')}\n`
  })
  const height = 12 + rows.length * rowHeight
  return html`<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="13" fill="#1f2328">
<rect width="100%" height="100%" fill="#fff"/>
${drawn}</svg>\n`.markup
}
