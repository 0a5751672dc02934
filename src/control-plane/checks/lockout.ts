import type { CheckResult } from './check.ts'

/** RBAC adds this to a denial if one of the user's bindings has lost its role. */
const lostRole = /RBAC: \[?clusterrole\.rbac\.authorization\.k8s\.io \\?"cluster-admin\\?" not found/

const reason =
  'ClusterRole cluster-admin is missing, so no administrator has permissions. `holdfast component restart kube-apiserver --rolling --force` recreates it'

/** Without that role, every check that reads the API fails in its own words. Pure. */
export const withLockoutNamed = (results: readonly CheckResult[]): CheckResult[] =>
  results.map((one) =>
    lostRole.test(one.reason) ? { name: one.name, title: one.title, ok: false, reason } : one,
  )
