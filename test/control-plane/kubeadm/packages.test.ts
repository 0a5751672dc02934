import { execSync, spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { installAdvice, listRepositories } from '../../../src/control-plane/kubeadm/host/packages.ts'
import { excludingKubernetes } from '../../../src/control-plane/kubeadm/reboot/dnf-excludes.ts'

/** Runs the advice as printed, with stand-ins for the package managers. */
function follow(manager: 'apt' | 'dnf', name: string, text: string) {
  const dir = mkdtempSync(join(tmpdir(), 'repositories-'))
  writeFileSync(join(dir, name), text)
  for (const program of ['apt-get', 'apt-mark', 'dnf'])
    writeFileSync(join(dir, program), '#!/bin/sh\necho "$@"', { mode: 0o755 })
  const sh = (script: string) => execSync(script, { encoding: 'utf8', env: { PATH: `${dir}:/usr/bin:/bin` } })
  const found = sh(`${listRepositories} ${dir} || :`).split('\n').filter(Boolean)
  const advice = installAdvice({ manager, names: ['kubeadm'], version: '1.35.2' }, found)
  const calls = sh(advice.split('`')[1])
  return { advice, calls, found, after: readFileSync(join(dir, name), 'utf8') }
}

const core = 'https://me:secret@packages.example/core:/stable:/vMINOR'
const crio = 'https://packages.example/addons:/cri-o:/stable:/v1.34'

test.each([
  [
    'apt',
    'k8s.list',
    `deb [signed-by=/k.gpg] ${core}/deb/ /\ndeb ${crio}/deb/ /\n# deb http://x/v1.35/deb/ /\n`,
  ],
  ['apt', "our mirror's.sources", 'Types: deb\nURIs: http://mirror.example/k8s/vMINOR/deb\nSuites: /\n'],
  [
    'dnf',
    'k8s.repo',
    `[k]\nbaseurl=${core}/rpm/\ngpgkey=${core}/rpm/repodata/key\n[c]\nbaseurl=${crio}/rpm/\n`,
  ],
] as const)('the advice for %s switches only the Kubernetes repository in %s', (manager, name, text) => {
  const { after, calls, found } = follow(manager, name, text.replaceAll('MINOR', '1.34'))

  expect(after).toBe(text.replaceAll('MINOR', '1.35'))
  expect(calls).toMatch(
    manager === 'apt' ? /^update\ninstall .*kubeadm=1.35.2-\*/ : /--refresh .*kubeadm-1.35.2/,
  )
  expect(found.join()).not.toContain('secret')
})

test('a host that has the new repository keeps its old one', () => {
  const text = ['1.34', '1.35'].map((minor) => `deb ${core.replace('MINOR', minor)}/deb/ /\n`).join('')

  expect(follow('apt', 'k8s.list', text).after).toBe(text)
})

test('an unknown repository layout is left to the administrator', () => {
  expect(follow('apt', 'k8s.list', 'deb http://mirror.example/all /\n').advice).toMatch(/^[^`]*repository/)
})

const excluded = 'holdfast-patch,kubeadm,kubectl,kubelet'

function patchWith(config: string, patch: string) {
  const file = join(mkdtempSync(join(tmpdir(), 'patch-')), 'dnf.conf')
  writeFileSync(file, config)
  const script = `${excludingKubernetes(config, file)}\n(${patch})`
  const { stdout, status } = spawnSync('sh', ['-c', script], {
    encoding: 'utf8',
    env: { PATH: '/usr/bin:/bin', file },
  })
  return { stdout, status, after: readFileSync(file, 'utf8') }
}

test.each([
  ['[main]\nbest=1\n', `[main]\nexcludepkgs=${excluded}\nbest=1\n`],
  ['[main]\nexclude = kernel*\n  zsh\n', `[main]\nexclude = kernel*\n ${excluded}\n  zsh\n`],
  ['[main]\n[repo]\nexclude=a\n', `[main]\nexcludepkgs=${excluded}\n[repo]\nexclude=a\n`],
])('dnf’s own configuration excludes the Kubernetes packages during a patch: %j', (config, during) => {
  expect(patchWith(config, 'cat "$file"; exit 3')).toEqual({ stdout: during, status: 3, after: config })
})

test('the exclusion is removed after a signal or a crash, and the patch’s own edits stay', () => {
  expect(patchWith('[main]\n', 'echo best=1 >>"$file"; kill $$').after).toBe('[main]\nbest=1\n')

  const { after: crashed } = patchWith('[main]\n', 'kill -KILL $$')

  expect(patchWith(crashed, 'grep -c kubelet "$file"')).toEqual({
    stdout: '1\n',
    status: 0,
    after: '[main]\n',
  })
})
