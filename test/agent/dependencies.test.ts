import { join } from 'node:path'
import { build } from 'esbuild'
import { expect, test } from 'vitest'

test.each(['clouds/local/agent-main.ts', 'clouds/aws/agent/main.ts', 'control-plane/kubeadm/agent/main.ts'])(
  'the agent of %s leaves out the schemas, which would take much of its heap',
  async (entry) => {
    const { metafile } = await build({
      entryPoints: [join(import.meta.dirname, '../../src', entry)],
      ...{ bundle: true, platform: 'node', format: 'esm', write: false, metafile: true },
    })

    expect(Object.keys(metafile.inputs).filter((file) => file.includes('/zod/'))).toEqual([])
  },
)
