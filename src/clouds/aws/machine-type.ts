import { textAt } from '../../base/aws/xml.ts'
import type { MachineType } from '../cloud.ts'
import { type AwsApi, filters } from './api.ts'
import { architectureOf, defaultMachineType } from './defaults.ts'

/** @throws Error if EC2 does not report its size */
export async function describeMachineType(api: AwsApi, name = defaultMachineType): Promise<MachineType> {
  const wanted = filters({ 'instance-type': [name] })
  const all = await api.all('ec2', 'DescribeInstanceTypes', 'instanceTypeSet/item', wanted)
  const found = all.find((one) => textAt(one, 'instanceType') === name)
  const numberAt = (path: string): number => Number(found && textAt(found, path))
  const [cpus, memoryMib] = [numberAt('vCpuInfo/defaultVCpus'), numberAt('memoryInfo/sizeInMiB')]
  if (!cpus || !memoryMib) throw new Error(`EC2 reports no size for the instance type ${name}`)
  return {
    name,
    architecture: architectureOf(name),
    cpus,
    memoryBytes: memoryMib * 1024 ** 2,
    hasGpus: numberAt('gpuInfo/totalGpuMemoryInMiB') > 0,
  }
}
