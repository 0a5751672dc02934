import { execFileSync } from 'node:child_process'
import { posix } from 'node:path'
import fc from 'fast-check'
import { describe, expect, test, vi } from 'vitest'
import { registriesFolder } from '../../src/base/constants.ts'
import { readUserData, userDataScript } from '../../src/clouds/aws/user-data.ts'
import { userDataFor } from '../../src/core/plan/machine-settings.ts'
import { componentChange } from '../../src/kube/settings/component.ts'
import { declaredKubeletFlags } from '../../src/kube/settings/kubelet.ts'
import { bootUnit, machineFiles } from '../../src/kube/settings/machine-files.ts'
import { changePod } from '../../src/kube/settings/static-pod.ts'
import { settingsOfGroup } from '../../src/spec/settings/of-group.ts'
import type { Declaration } from '../../src/spec/types.ts'
import { resources, tagsOf, templateOf } from '../clouds/aws/template.ts'
import { changed, changedWherePossible, hostileTexts, isAccepted } from './hostile.ts'

const harmless = changed(new Map())
const sha256 = 'a'.repeat(64)

const inserting = (text: string, share: number) => (valid: string) => {
  const at = Math.round(share * valid.length)
  return `${valid.slice(0, at)}${text}${valid.slice(at)}`
}

const linesOf = (text = ''): string[] => text.trimEnd().split(/[\n\r\0]/)

function scriptsOf(declaration: Declaration): string[] {
  return declaration.groups.map((group) => {
    const userData = userDataFor(declaration, group, sha256)
    const place = {
      region: 'us-east-1',
      bucket: 'state',
      prefix: '',
      endpoint: { address: 'api', port: 6443 },
    }
    const script = userDataScript({
      ...place,
      userData,
      archive: 'a',
      nodeSha256: sha256,
      agentSha256: sha256,
    })
    expect(readUserData(script)).toEqual(userData)
    return script
  })
}

/** The first here-document has the settings, and ends at the first line `END`. The rest must not depend on them. */
const commandsOf = (script: string): string => script.replace(/<<'END'\n.*?\nEND\n/s, '')
const harmlessCommands = scriptsOf(harmless).map(commandsOf)

function recordOf({ cluster, groups }: Declaration, password: string) {
  return {
    settings: settingsOfGroup(cluster, groups[0] ?? expect.unreachable()),
    texts: { $PASSWORD: password },
  }
}

function checkFiles(declaration: Declaration, password: string): void {
  const { spec } = declaration.cluster
  const files = Object.values(machineFiles(recordOf(declaration, password), spec.networking)).flat()
  const named = (end: string) => files.findLast(({ path }) => path.endsWith(end))
  for (const { path } of files) expect(posix.normalize(path)).toBe(path)

  const commands = linesOf(named(bootUnit)?.content).filter((line) => line.includes('scripts/'))
  expect(commands).toEqual([expect.stringMatching(/^ExecStart=\/etc\/holdfast\/settings\/scripts\/[\w-]+$/)])
  expect(linesOf(named(bootUnit)?.content)).toHaveLength(14)

  // Within double quotes, systemd gives a meaning only to quotes and backslashes.
  const variables = linesOf(named('proxy.env')?.content).map((line) =>
    /^\w+="((?:[^"\\]|\\["\\])*)"$/.exec(line)?.[1]?.replaceAll(/\\(.)/g, '$1'),
  )
  expect(variables).toEqual(Array(6).fill(expect.any(String)))
  const proxy = new URL(variables[0] ?? '')
  expect(proxy.host).toBe(new URL(spec.httpProxy?.url ?? '').host)
  expect(decodeURIComponent(proxy.password)).toBe(password.replace(/\r?\n$/, ''))

  expect(linesOf(named('zz-holdfast.conf')?.content)).toEqual([expect.stringMatching(/^[\w.-]+ = .*[^\\]$/s)])

  const [basic, host] = [/^Authorization = "Basic [\w+/=]+"$/, String.raw`\[host\."([ !#-[\]-~]|\\["\\])+"`]
  const forms = [/^\[header\]$/, basic, `^${host}\\]$`, /^capabilities/, `^${host}\\.header\\]$`, basic]
  expect(linesOf(named('hosts.toml')?.content)).toEqual(
    forms.map((form) => expect.stringMatching(new RegExp(form))),
  )
  expect(posix.dirname(posix.dirname(named('hosts.toml')?.path ?? ''))).toBe(registriesFolder)

  expect(JSON.parse(named('50-declared.conf')?.content ?? '')).toMatchObject(spec.kubelet ?? {})
}

/** What kubelet makes of a word of a command, or of the value of a variable. */
const expanded = (text = ''): string =>
  text.replaceAll(/\$\$|\$\(\w+\)/g, (found) => (found === '$$' ? '$' : '?'))

function checkPod(declaration: Declaration): void {
  const { apiServer: { extraArgs = [], extraEnvs = [] } = {}, oidc } = declaration.cluster.spec
  const base = { args: [], mounts: [], kubernetesVersion: '1.36.3' }
  const change = componentChange('apiServer', recordOf(declaration, ''), base)
  const pod = changePod(
    { spec: { containers: [{ command: ['kube-apiserver'], env: [] as typeof extraEnvs }] } },
    change,
  )

  const { command = [], env = [] } = pod.spec.containers[0] ?? {}
  const flags = command.slice(1).map((word) => /^--([\w.-]+)=(.*)$/s.exec(expanded(word))?.slice(1))
  expect(flags).toEqual([
    ...extraArgs.map(({ name, value }) => [name, value]),
    ['authentication-config', expect.any(String)],
    ['feature-gates', expect.stringMatching(/^\w+=true$/)],
  ])
  expect(env.map(({ name, value }) => ({ name, value: expanded(value) }))).toEqual(extraEnvs)
  expect(JSON.parse(change.files[0]?.content ?? '').jwt[0].issuer.audiences).toEqual([oidc?.clientId])
}

/** kubeadm writes them into one variable in double quotes, which systemd splits into words. */
function checkKubeletFlags(declaration: Declaration): void {
  const flags = declaredKubeletFlags(recordOf(declaration, '').settings)
  for (const [name, value] of Object.entries(flags))
    expect(`--${name}=${value}`).toMatch(/^--[\w.-]+=[^ \t\n\r\0"'\\$`]*$/)
}

function check(text: string, share: number): void {
  const declaration = changedWherePossible(inserting(text, share))
  expect(scriptsOf(declaration).map(commandsOf)).toEqual(harmlessCommands)
  checkFiles(declaration, `a${text}`)
  checkPod(declaration)
  checkKubeletFlags(declaration)
}

describe('no text that validation accepts breaks out', () => {
  test('the declaration that they are put into is valid, and so is its script', () => {
    expect(isAccepted(harmless)).toBe(true)
    for (const input of scriptsOf(changedWherePossible(inserting("'", 1))))
      execFileSync('sh', ['-n'], { input })
  })

  test.each(hostileTexts)('of a script, unit, file, pod or flag: %j', (text) => check(text, 1))

  test('wherever it stands, and whatever it is combined with', () => {
    const texts = fc.array(
      fc.oneof(fc.constantFrom(...hostileTexts), fc.string({ unit: 'binary', maxLength: 2 })),
      { minLength: 1, maxLength: 3 },
    )
    fc.assert(
      fc.property(texts, fc.integer({ min: 0, max: 10 }), (parts, tenths) =>
        check(parts.join(''), tenths / 10),
      ),
      { numRuns: 15 },
    )
  })

  // A template takes long, so it gets few declarations.
  test.each([`"'\\$(X)\${AWS::Region}`, ...hostileTexts.slice(-4)])('of the template: %j', (text) => {
    vi.stubEnv('CDK_VALIDATION', 'false')
    const declaration = changedWherePossible(inserting(text, 1))

    const template = templateOf(declaration)

    expect(JSON.stringify(template)).not.toMatch(/resolve:ssm:x|\{Token\[/)
    expect(resources(template, 'EC2::VPC').map(tagsOf)).toMatchObject([declaration.cluster.spec.cloudLabels])
  })
})
