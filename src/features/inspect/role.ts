import { poolResources, rookGroup } from '../../kube/api/ceph.ts'
import { routeKinds } from '../../kube/scheduling/routes.ts'

/** The permissions that an inspection needs. Pure. */
export function inspectorRole({ exec }: { exec: boolean }): object {
  const rule = (group: string, resources: string[], ...verbs: string[]) => ({
    apiGroups: [group],
    resources,
    verbs,
  })
  return {
    apiVersion: 'rbac.authorization.k8s.io/v1',
    kind: 'ClusterRole',
    metadata: { name: 'holdfast-inspect' },
    rules: [
      rule('', ['nodes', 'pods'], 'list'),
      rule('', ['configmaps', 'services'], 'get'),
      rule('discovery.k8s.io', ['endpointslices'], 'list'),
      rule('policy', ['poddisruptionbudgets'], 'list'),
      rule('apiregistration.k8s.io', ['apiservices'], 'list'),
      rule(
        'admissionregistration.k8s.io',
        ['mutatingwebhookconfigurations', 'validatingwebhookconfigurations'],
        'list',
      ),
      rule(
        '',
        ['namespaces', 'persistentvolumeclaims', 'persistentvolumes', 'resourcequotas', 'services'],
        'list',
      ),
      rule('apps', ['daemonsets', 'deployments', 'replicasets', 'statefulsets'], 'list'),
      rule('autoscaling', ['horizontalpodautoscalers'], 'list'),
      rule('networking.k8s.io', ['ingresses'], 'list'),
      ...routeKinds.map(({ group, resource }) => rule(group, [resource], 'list')),
      rule(rookGroup, [...poolResources], 'list'),
      rule('storage.k8s.io', ['csidrivers', 'csinodes'], 'list'),
      { nonResourceURLs: ['/metrics', '/version'], verbs: ['get'] },
      // The apiserver also requires `create` when a GET is upgraded to an exec.
      ...(exec ? [rule('', ['pods/exec'], 'get', 'create'), rule('', ['nodes/proxy'], 'get')] : []),
    ],
  }
}
