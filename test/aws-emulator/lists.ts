import { randomUUID } from 'node:crypto'
import { elementsAt, parseXml, textAt, type Xml } from '../../src/base/aws/xml.ts'

const smallPage = 2
/** For so long, EC2 does not know a new instance, volume or version of a launch template. */
export const lagMs = 3_000

const inEc2 = (list: string) => ({ list, token: 'nextToken' })

/** Lists that AWS may cut into pages of any size, and the element that names the next page. */
const lists: Record<string, { list: string; token: string }> = {
  DescribeImages: inEc2('imagesSet'),
  DescribeInstanceTypeOfferings: inEc2('instanceTypeOfferingSet'),
  DescribeInstanceTypes: inEc2('instanceTypeSet'),
  DescribeInstances: inEc2('reservationSet'),
  DescribeLaunchTemplateVersions: inEc2('launchTemplateVersionSet'),
  DescribeRouteTables: inEc2('routeTableSet'),
  DescribeSecurityGroups: inEc2('securityGroupInfo'),
  DescribeSubnets: inEc2('subnetSet'),
  DescribeVolumes: inEc2('volumeSet'),
  DescribeVpcs: inEc2('vpcSet'),
  DescribeAutoScalingGroups: { list: 'AutoScalingGroups', token: 'NextToken' },
  DescribeStackEvents: { list: 'StackEvents', token: 'NextToken' },
  DescribeLoadBalancers: { list: 'LoadBalancers|LoadBalancerDescriptions', token: 'NextMarker' },
  DescribeTargetGroups: { list: 'TargetGroups', token: 'NextMarker' },
  ListHostedZones: { list: 'HostedZones', token: 'NextMarker' },
}

const born = ['instancesSet/item/launchTime', 'createTime']

/** Cuts answers into small pages, and leaves out what is new. */
export function pager() {
  const later = new Map<string, string>()
  return {
    /** A page that an earlier answer named. */
    next(token: string): string | undefined {
      const page = later.get(token)
      later.delete(token)
      return page
    },
    /** @returns the first page; undefined if the whole answer was too new. */
    first(action: string, text: string, pageSize = smallPage): string | undefined {
      const kind = lists[action]
      const [root] = kind ? parseXml(text).children : []
      if (!kind || !root) return text
      const [result = root] = elementsAt(root, `${action}Result`)
      const list = result.children.find(({ name }) => kind.list.split('|').includes(name))
      if (!list?.children.length) return text
      const items = list.children.filter((item) => !born.some((path) => isNew(textAt(item, path))))
      if (items.length === 0) return undefined
      const others = result.children.filter((one) => one !== list && one.name !== kind.token)
      let [page, token] = ['', '']
      for (let from = pageSize * Math.floor((items.length - 1) / pageSize); from >= 0; from -= pageSize) {
        const named = token ? [{ name: kind.token, text: token, children: [] }] : []
        result.children = [{ ...list, children: items.slice(from, from + pageSize) }, ...others, ...named]
        page = write(root)
        token = randomUUID()
        if (from > 0) later.set(token, page)
      }
      return page
    },
  }
}

export const isNew = (time: string): boolean => Date.now() - Date.parse(time) < lagMs

const write = ({ name, text, children }: Xml): string =>
  `<${name}>${children.length > 0 ? children.map(write).join('') : text.replaceAll('&', '&amp;').replaceAll('<', '&lt;')}</${name}>`
