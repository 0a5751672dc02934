export interface Condition {
  type: string
  status: string
  reason?: string
  message?: string
}

export const condition = (
  object: { status?: { conditions?: Condition[] } } | undefined,
  type: string,
): Condition | undefined => object?.status?.conditions?.find((candidate) => candidate.type === type)

export const isTrue = (
  object: { status?: { conditions?: Condition[] } } | undefined,
  type: string,
): boolean => condition(object, type)?.status === 'True'
