import { stringify } from 'yaml'

/** A web server in a namespace of its own, with a claim. */
export function appObjects(
  name: string,
  { image = 'holdfast.dev/probe:1', version = 'v1', hasClaim = true, cpu = '' } = {},
) {
  const metadata = { name, namespace: name }
  const labels = { app: name }
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '10Mi' } } }
  const container = {
    name: 'web',
    image,
    imagePullPolicy: 'Never',
    ...(cpu && { resources: { requests: { cpu } } }),
    readinessProbe: { httpGet: { path: '/', port: 8080 }, periodSeconds: 1, timeoutSeconds: 3 },
  }
  const template = { metadata: { labels: { ...labels, version } }, spec: { containers: [container] } }
  return [
    { apiVersion: 'v1', kind: 'Namespace', metadata: { name } },
    ...(hasClaim ? [{ apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata, spec: claim }] : []),
    {
      apiVersion: 'v1',
      kind: 'Service',
      metadata,
      spec: { selector: labels, ports: [{ port: 80, targetPort: 8080 }] },
    },
    {
      apiVersion: 'apps/v1',
      kind: 'Deployment',
      metadata,
      spec: { selector: { matchLabels: labels }, template },
    },
  ]
}

export const asYaml = (objects: object[]) => objects.map((one) => stringify(one)).join('---\n')
