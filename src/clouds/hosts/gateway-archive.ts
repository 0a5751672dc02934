import { mkdir, rename, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { hostPackages, installMissing } from '../../assets/host-packages.ts'
import { debianRootRecipe } from '../../assets/machine-root.ts'
import { obtain } from '../../assets/recipe.ts'
import { assetContext } from '../../assets/resolve.ts'
import { ensureProgramRoot, haproxySource } from '../../balancer/haproxy-root.ts'
import { nginxStream } from '../../balancer/nginx.ts'
import { kubernetes } from '../../common/constants.ts'
import type { Report } from '../../common/events.ts'
import { localHost } from '../../hosts/local.ts'
import type { Home } from '../../system/home.ts'

const recipe = debianRootRecipe('balancer-root', 'keepalived and nginx', [
  'keepalived',
  'libnginx-mod-stream',
  'nginx',
])

const tools = ['mmdebstrap', 'debian-archive-keyring']
const programs = ['/usr/sbin/keepalived', '/usr/sbin/nginx', nginxStream, '/bin/bash']

/** Both programs look up the users that they run as. */
const users = {
  passwd: 'root:x:0:0:root:/:/bin/bash\nnobody:x:65534:65534:nobody:/:/bin/false\n',
  group: 'root:x:0:\nnogroup:x:65534:\n',
}

/** A tar with keepalived, nginx and their libraries. Only clusters that use them need it. */
export async function gatewayArchive(options: {
  home: Home
  report: Report
  stop: AbortSignal
}): Promise<string> {
  const { home, report, stop } = options
  const wanted = hostPackages.filter((entry) => tools.includes(entry.package))
  await installMissing({ report, stop, wanted })
  const kubernetesVersion = kubernetes.defaultVersion
  const context = await assetContext({ kubernetesVersion, cache: home.cache, report, stop })
  const { dir, key } = await obtain(recipe, context)
  const folder = join(home.dir, 'hosts', `gateway-${key}`)
  const archive = `${folder}.tar`
  await mkdir(dirname(folder), { recursive: true, mode: 0o700 })
  await ensureProgramRoot(folder, dir, programs)
  for (const [name, text] of Object.entries(users)) await writeFile(join(folder, 'etc', name), text)
  await localHost().run(['tar', '-C', folder, '-cf', `${archive}.new`, '.'])
  await rename(`${archive}.new`, archive)
  return archive
}

/** A tar with HAProxy and its libraries, because hosts may have none. */
export async function haproxyArchive(home: Home): Promise<string> {
  const folder = join(home.dir, 'hosts', 'haproxy')
  const archive = `${folder}.tar`
  await mkdir(dirname(folder), { recursive: true, mode: 0o700 })
  await ensureProgramRoot(folder, await haproxySource([], home.cache))
  await localHost().run(['tar', '-C', folder, '-cf', `${archive}.new`, '.'])
  await rename(`${archive}.new`, archive)
  return archive
}
