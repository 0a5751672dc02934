import { execFileSync } from 'node:child_process'
import { copyFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { build } from 'esbuild'
import packageJson from '../package.json' with { type: 'json' }
import { bundleAgent } from '../src/assets/agent-bundle.ts'

/**
 * Makes the package for CDK apps in `dist/cdk`, or in the folder that is named: one file of JavaScript with its types,
 * which needs nothing but the CDK. A second argument names the entry point of the agent that the command line uploads.
 */
const root = join(import.meta.dirname, '..')
const target = resolve(process.argv[2] ?? join(root, 'dist/cdk'))
rmSync(target, { recursive: true, force: true })
mkdirSync(target, { recursive: true })

const agent = await bundleAgent(process.argv[3] ?? join(root, 'src/clouds/aws/agent/main.ts'), target)
rmSync(dirname(agent.path), { recursive: true })
await build({
  entryPoints: [join(root, 'src/clouds/aws/cdk.ts')],
  outfile: join(target, 'cdk.cjs'),
  bundle: true,
  platform: 'node',
  // Both kinds of apps can load it.
  format: 'cjs',
  external: ['aws-cdk-lib', 'constructs'],
  define: { HOLDFAST_AGENT_SHA256: JSON.stringify(agent.sha256) },
})

const settings = join(target, 'tsconfig.json')
const types = join(target, 'types')
writeFileSync(
  settings,
  JSON.stringify({
    extends: join(root, 'tsconfig.json'),
    compilerOptions: {
      noEmit: false,
      declaration: true,
      emitDeclarationOnly: true,
      rootDir: join(root, 'src'),
      outDir: types,
    },
    include: [],
    files: [join(root, 'src/clouds/aws/cdk.ts')],
  }),
)
execFileSync(process.execPath, [join(root, 'node_modules/.bin/tsc'), '-p', settings], { stdio: 'inherit' })
// It names no types but CDK's.
copyFileSync(join(types, 'clouds/aws/cdk.d.ts'), join(target, 'cdk.d.ts'))
rmSync(types, { recursive: true })
rmSync(settings)

const { name, version, license, devDependencies } = packageJson
writeFileSync(
  join(target, 'package.json'),
  JSON.stringify(
    {
      name,
      version,
      license,
      description: 'Highly available Kubernetes clusters as a construct of the AWS CDK',
      exports: { './cdk': { types: './cdk.d.ts', default: './cdk.cjs' } },
      peerDependencies: {
        'aws-cdk-lib': `^${devDependencies['aws-cdk-lib']}`,
        constructs: `^${devDependencies.constructs}`,
      },
    },
    null,
    2,
  ),
)
