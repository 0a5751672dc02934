import { clusterWithDefaults } from '../../src/spec/defaults.ts'
import { masterGroups, nodeGroup } from '../../src/spec/master-groups.ts'
import { API_VERSION, type Declaration } from '../../src/spec/types.ts'
import { validateDeclaration } from '../../src/spec/validate.ts'
import { publicKey } from '../clouds/aws/template.ts'

/** Texts that mean something to a shell, systemd, TOML, YAML, JSON, kubelet, CDK or CloudFormation. None runs a command. */
export const hostileTexts = [
  ...['\n', '\r', '\nEND\n', '\n[Service]\nUser=x\n', '\u2028', '\u0085', '\0', '\x7f', '\t', ' ', ' --x=y'],
  ...['"', "'", '\\', '`:`', '$(X)', '$X', '$$', ';', '#', '%h', ',', '=', ']', '/../', '%0a', '@', 'é'],
  ...['{{resolve:ssm:x}}', `\${Token[TOKEN.999999]}`, '#{Token[TOKEN.999999]}', '-1.8881545897087626e+289'],
]

/** Every free text of a declaration, each with a valid value. */
function declarationWith(text: (valid: string) => string): Declaration {
  const args = () => [{ name: text('v'), value: text('2') }]
  const login = () => ({ username: text('user'), password: { fromEnv: 'PASSWORD' } })
  const policy = () =>
    JSON.stringify([{ Effect: 'Allow', Action: text('s3:GetObject'), Resource: text('arn:aws:s3:::a/b') }])
  const permissions = () => ({ policy: policy(), managedPolicies: [text('arn:aws:iam::aws:policy/Mine')] })
  const [name, zones] = [text('try.example.com'), ['us-east-1a']]
  const cluster = clusterWithDefaults({
    apiVersion: API_VERSION,
    kind: 'Cluster',
    metadata: { name },
    spec: {
      cloud: 'aws',
      zones,
      networking: { clusterDomain: text('cluster.local'), podCidr: text('10.244.0.0/16') },
      api: { dnsName: text('api.example.com'), extraNames: [text('other.example.com')] },
      dnsZone: text('example.com'),
      cloudLabels: { [text('Team')]: text('Dev') },
      backups: { destination: text('s3://backups/folder') },
      aws: {
        ...{ sshPublicKey: text(publicKey), discoveryStore: text('s3://keys/folder') },
        serviceAccounts: [{ namespace: text('shop'), name: text('cart'), ...permissions() }],
      },
      etcd: { extraArgs: args() },
      apiServer: {
        extraArgs: args(),
        extraEnvs: [{ name: text('GOGC'), value: text('50') }],
        extraVolumes: [{ name: text('data'), hostPath: text('/srv/a'), mountPath: text('/srv/b') }],
      },
      featureGates: { [text('NodeSwap')]: true },
      oidc: { issuerUrl: text('https://login.example.com/a'), clientId: text('id') },
      registries: [
        { name: text('docker.io'), ...login(), mirrors: [{ url: text('https://mirror/a'), ...login() }] },
      ],
      httpProxy: { url: text('http://proxy/a'), ...login(), noProxy: [text('example.com')] },
      kubelet: { kubeReserved: { [text('memory')]: text('1Gi') }, [text('cpuManagerPolicy')]: text('none') },
      kubeletExtraArgs: args(),
      sysctls: { [text('net.core.somaxconn')]: text('4096') },
      files: [{ path: text('/srv/file'), content: text('text'), mode: text('0644') }],
      bootScripts: [{ name: text('tune'), script: text(':') }],
    },
  })
  const workers = nodeGroup(name, zones, 1, {
    machineType: text('t3.medium'),
    mixedInstancesPolicy: { instances: [text('t3.medium'), text('t3.large')] },
    image: text('ssm:/images/mine'),
    iam: permissions(),
    nodeLabels: { [text('example.com/disk')]: text('ssd') },
    taints: [text('dedicated=gpu:NoSchedule')],
  })
  const metadata = { ...workers.metadata, name: text('nodes') }
  return { cluster, groups: [...masterGroups(name, zones, 1), { ...workers, metadata }] }
}

/** Changes the free texts at these places, which are numbered in their order. */
export function changed(changes: ReadonlyMap<number, (valid: string) => string>): Declaration {
  let place = 0
  return declarationWith((valid) => changes.get(place++)?.(valid) ?? valid)
}

export const places: number[] = []
declarationWith((valid) => {
  places.push(places.length)
  return valid
})

export const isAccepted = (declaration: Declaration): boolean =>
  validateDeclaration(declaration).every(({ severity }) => severity !== 'error')

/** Changes as many texts as validation allows, so that one declaration tries all fields. */
export function changedWherePossible(change: (valid: string) => string): Declaration {
  const allowed = places.filter((place) => isAccepted(changed(new Map([[place, change]]))))
  return changed(new Map(allowed.map((place) => [place, change])))
}
