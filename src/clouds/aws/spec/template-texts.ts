import type { Problem } from '../../../base/errors.ts'
import { blocker } from '../../../base/problems.ts'
import type { Declaration } from '../../../spec/types.ts'
import { type Path, pathText } from '../../../spec/yaml-source.ts'

/** CloudFormation's dynamic references, which can read secrets, and CDK's tokens for texts, lists and numbers. */
const placeholder = /\{\{resolve:|[$#]\{Token\[|-1\.\d{10,16}e\+289/

/** A policy is JSON, which can spell any character as an escape. */
const unescaped = (text: string): string =>
  text.replaceAll(/\\u([\da-f]{4})/gi, (_, code: string) => String.fromCharCode(Number.parseInt(code, 16)))

function problemsIn(value: unknown, path: Path): Problem[] {
  if (typeof value === 'object' && value !== null)
    return Object.entries(value).flatMap(([key, inner]) =>
      [key, inner].flatMap((part) => problemsIn(part, [...path, Array.isArray(value) ? Number(key) : key])),
    )
  const found = typeof value === 'string' && placeholder.exec(unescaped(value))?.[0]
  return found
    ? [
        blocker(
          pathText(path),
          `CloudFormation or CDK would take ${found} for a placeholder`,
          'Write the value itself.',
        ),
      ]
    : []
}

/** Texts that go into the template, where they cannot be escaped. The author of a CDK app may mean such placeholders. Pure. */
export function templateTextProblems({ cluster, groups }: Declaration): Problem[] {
  const { cloudLabels, aws } = cluster.spec
  if (aws?.stack) return []
  return [
    ...problemsIn({ cloudLabels, aws }, ['cluster', 'spec']),
    ...groups.flatMap(({ spec: { image, iam, machineType, mixedInstancesPolicy } }, at) =>
      problemsIn({ image, iam, machineType, mixedInstancesPolicy }, ['groups', at, 'spec']),
    ),
  ]
}
