import type { KubeObject } from './api.ts'

export interface LabelSelector {
  matchLabels?: Record<string, string>
  matchExpressions?: { key: string; operator: string; values?: string[] }[]
}

/** An empty selector matches everything. */
export function matches({ matchLabels, matchExpressions }: LabelSelector, { metadata }: KubeObject): boolean {
  const labels = metadata?.labels ?? {}
  const labelOf = (key: string): string | undefined => (Object.hasOwn(labels, key) ? labels[key] : undefined)
  for (const key in matchLabels) if (labelOf(key) !== matchLabels[key]) return false
  return (matchExpressions ?? []).every(({ key, operator, values = [] }) => {
    const value = labelOf(key)
    if (operator === 'Exists') return value !== undefined
    if (operator === 'DoesNotExist') return value === undefined
    const isListed = value !== undefined && values.includes(value)
    return operator === 'In' ? isListed : operator === 'NotIn' && !isListed
  })
}

/** The selector as the API's `labelSelector` parameter takes it. */
export const selectorText = ({ matchLabels = {}, matchExpressions = [] }: LabelSelector): string =>
  [
    ...Object.entries(matchLabels).map(([key, value]) => `${key}=${value}`),
    ...matchExpressions.map(({ key, operator, values = [] }) =>
      operator.endsWith('In')
        ? `${key} ${operator.toLowerCase()} (${values})`
        : `${operator === 'Exists' ? '' : '!'}${key}`,
    ),
  ].join()
