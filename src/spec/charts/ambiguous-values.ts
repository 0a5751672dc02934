import { type Document, isMap, isNode, isSeq, Scalar, visit } from 'yaml'

interface Ambiguity {
  offset: number
  message: string
  remedy: string
}

const truthWord = /^(y|Y|yes|Yes|YES|n|N|no|No|NO|on|On|ON|off|Off|OFF)$/
const leadingZero = /^[-+]?0\d+$/

/**
 * Values of charts are often pasted from a values.yaml. Helm reads that as YAML 1.1, where `no` is false and 0400 is
 * octal. A declaration is YAML 1.2, where they are a text and 400.
 */
export function ambiguousValues(document: Document.Parsed): Ambiguity[] {
  const charts = document.getIn(['spec', 'charts'])
  const found: Ambiguity[] = []
  for (const chart of isSeq(charts) ? charts.items : []) {
    const values = isMap(chart) ? chart.get('values') : undefined
    if (!isNode(values)) continue
    visit(values, {
      Scalar(place, { type, tag, source = '', range }) {
        const remedy = place !== 'key' && type === Scalar.PLAIN && !tag && remedyFor(source)
        const message = `${source} means something else here than in a values file of Helm`
        if (remedy) found.push({ offset: range?.[0] ?? 0, message, remedy })
      },
    })
  }
  return found
}

function remedyFor(source: string): string | undefined {
  if (truthWord.test(source)) return `Write true or false, or "${source}" for a text.`
  if (!leadingZero.test(source)) return undefined
  return `Write ${source.replace('0', '0o')} for an octal number, or "${source}" for a text.`
}
