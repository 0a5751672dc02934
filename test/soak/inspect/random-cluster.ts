import type { Random } from '../../control-plane/kubeadm/healing/history.ts'

export const zoneKey = 'topology.kubernetes.io/zone'
const hostKey = 'kubernetes.io/hostname'
const required = 'requiredDuringSchedulingIgnoredDuringExecution'

/** Small nodes, so that replacements often compete. */
export const randomNodes = (pick: Random) =>
  Array.from({ length: pick([3, 4, 5, 6]) }, (_, index) => {
    const name = `node-${index}`
    const capacity = {
      cpu: pick(['2', '3500m', '6']),
      memory: pick(['3Gi', '5G', '8Gi']),
      pods: pick(['6', '110', '110']),
      'example.com/gpu': pick(['0', '2']),
    }
    const labels = {
      [hostKey]: name,
      [zoneKey]: 'ab'[index] ?? pick([...'abc']),
      disk: pick(['ssd', 'hdd']),
      age: pick([...'159']),
    }
    const effect = pick(['', '', '', '', '', 'NoSchedule', 'PreferNoSchedule'])
    return {
      metadata: { name, labels },
      spec: {
        taints: effect ? [{ key: 'pool', value: 'batch', effect }] : [],
        unschedulable: index > 3 && pick([true, false]),
      },
      status: { capacity, allocatable: capacity, conditions: [{ type: 'Ready', status: 'True' }] },
    }
  })

export function randomWorkloads(pick: Random, prefix: string) {
  const names = Array.from({ length: pick([6, 9, 12]) }, (_, index) => `${prefix}-${index}`)
  return names.map((name) => {
    const resources = () => ({
      requests: { cpu: pick(['0', '100m', '0.5', '1']), memory: pick(['64Mi', '5e8', '1Gi']) },
    })
    const container = (own: string, more = {}) => ({
      name: own,
      image: 'none',
      resources: resources(),
      ...more,
    })
    const term = () => ({
      topologyKey: pick([hostKey, zoneKey]),
      labelSelector: {
        matchLabels: pick<object>([{ app: name }, { app: name }, { app: pick(names) }, { tier: 'front' }]),
      },
    })
    const expression = () =>
      pick([
        { key: zoneKey, operator: pick(['In', 'NotIn']), values: [pick([...'ab'])] },
        { key: 'age', operator: pick(['Gt', 'Lt']), values: ['4'] },
      ])
    const spread = () => ({
      topologySpreadConstraints: [
        {
          ...term(),
          maxSkew: pick([1, 1, 2]),
          minDomains: pick([1, 1, 3]),
          whenUnsatisfiable: 'DoNotSchedule',
          nodeTaintsPolicy: pick(['Honor', 'Ignore']),
          nodeAffinityPolicy: pick(['Honor', 'Ignore']),
        },
      ],
    })
    const rules: object[] = [
      {},
      {},
      spread(),
      spread(),
      { nodeSelector: { disk: 'ssd' } },
      {
        affinity: {
          nodeAffinity: { [required]: { nodeSelectorTerms: [{ matchExpressions: [expression()] }] } },
        },
      },
      { affinity: { podAffinity: { [required]: [term()] } } },
      { affinity: { podAntiAffinity: { [required]: [term()] } } },
      { tolerations: [{ key: 'pool', value: pick(['batch', 'other']) }] },
      {
        initContainers: ['first', 'second'].map((own) =>
          container(own, pick([{}, { restartPolicy: 'Always' }])),
        ),
      },
      { runtimeClassName: 'sandbox' },
      { terminationGracePeriodSeconds: 0 },
      {
        containers: [
          container('main', {
            ports: [{ containerPort: 80, hostPort: 80, protocol: pick(['TCP', 'TCP', 'UDP']) }],
          }),
        ],
      },
      { containers: [container('main', { resources: { limits: { 'example.com/gpu': '1' } } })] },
      { volumes: [{ name: 'data', persistentVolumeClaim: { claimName: name } }] },
    ]
    const replicas = pick([1, 1, 1, 2, 3, 4])
    return {
      name,
      replicas,
      minAvailable: Math.max(1, replicas - pick([0, 1, 3])),
      labels: { app: name, tier: pick(['front', 'back', 'back']) },
      spec: { containers: [container('main')], ...pick(rules), ...pick(rules) },
      volume: {
        accessModes: [pick(['ReadWriteMany', 'ReadWriteMany', 'ReadWriteOncePod'])],
        nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [expression()] }] } },
      },
    }
  })
}
