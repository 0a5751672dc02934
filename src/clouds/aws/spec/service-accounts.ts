import type { Problem } from '../../../base/errors.ts'
import { compareVersions, minorOf } from '../../../spec/kubernetes-version.ts'
import { discoveryOf, rolesSinceVersion } from '../../../spec/service-accounts.ts'
import type { ClusterSpec, ServiceAccountSpec } from '../../../spec/types.ts'
import { type FieldError, longestPolicy, permissionErrors } from './iam.ts'

/** IAM's limit for the address of an identity provider. */
const longestIssuer = 255
const label = '[a-z\\d]([a-z\\d-]*[a-z\\d])?'
const namespaceForm = new RegExp(`^(?=.{1,63}$)${label}$`)
const nameForm = new RegExp(`^(?=.{1,253}$)${label}(\\.${label})*$`)

/** What is wrong with the discovery store and the roles of service accounts. Pure. */
export const serviceAccountProblems = (cluster: ClusterSpec): Problem[] =>
  [...storeErrors(cluster), ...(cluster.spec.aws?.serviceAccounts ?? []).flatMap(accountErrors)].map(
    ([field, message, remedy]) => ({ severity: 'error', path: `cluster.spec.aws.${field}`, message, remedy }),
  )

function storeErrors(cluster: ClusterSpec): FieldError[] {
  const { kubernetesVersion, aws: { discoveryStore, serviceAccounts = [], tokenIssuer } = {} } = cluster.spec
  const storeError = (message: string, remedy: string): FieldError[] => [['discoveryStore', message, remedy]]
  if (discoveryStore === undefined)
    return serviceAccounts.length > 0 || tokenIssuer === 'discoveryStore'
      ? storeError(
          'roles for service accounts need a discovery store',
          'Name a public bucket, as s3://BUCKET.',
        )
      : []
  if (/^s3:\/\/[^/]*\./.test(discoveryStore))
    return storeError(
      "S3's certificate does not cover a bucket with a dot in its name",
      'Use a bucket without dots.',
    )
  if (!/^s3:\/\/[a-z\d][a-z\d-]{1,61}[a-z\d](\/[\w-][\w.-]*)*\/?$/.test(discoveryStore))
    return storeError(
      `"${discoveryStore}" is not a place in S3`,
      'Use s3://BUCKET or s3://BUCKET/FOLDER, with letters, digits and dashes.',
    )
  if ((discoveryOf(cluster)?.issuer.length ?? 0) > longestIssuer)
    return storeError(
      `the issuer's address would have more than ${longestIssuer} characters`,
      'Use a shorter folder.',
    )
  if (compareVersions(minorOf(kubernetesVersion), rolesSinceVersion) < 0)
    return storeError(
      `roles for service accounts need Kubernetes ${rolesSinceVersion}`,
      'Upgrade the cluster first.',
    )
  return []
}

function accountErrors(
  account: ServiceAccountSpec,
  at: number,
  all: readonly ServiceAccountSpec[],
): FieldError[] {
  const { namespace, name } = account
  const errors = permissionErrors(account, `service account ${name}`, longestPolicy.serviceAccount)
  const remedy = 'Use lower-case letters, digits and dashes.'
  if (!namespaceForm.test(namespace))
    errors.push(['namespace', `"${namespace}" is not the name of a namespace`, remedy])
  if (!nameForm.test(name)) errors.push(['name', `"${name}" is not the name of a service account`, remedy])
  if (all.findIndex((one) => one.namespace === namespace && one.name === name) < at)
    errors.push(['name', `${namespace}/${name} is listed twice`, 'Put its policies into one entry.'])
  return errors.map(([field, ...words]) => [`serviceAccounts[${at}].${field}`, ...words])
}
