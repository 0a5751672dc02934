import { execFileSync } from 'node:child_process'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

/** Programs that macOS has too, with the short options that they have there. */
const portable: Record<string, string> = {
  cat: 'u',
  cmp: 'ls',
  cp: 'RfpPL',
  dirname: '',
  env: 'iu',
  id: 'ugn',
  ln: 'sfn',
  mkdir: 'pm',
  mv: 'f',
  readlink: 'n',
  rm: 'rf',
  sleep: '',
  sync: '',
  uname: 'sm',
}
/** They are the same everywhere, or their options are not single letters. */
const unchanged = ['find', 'ssh', 'ssh-keygen', 'sh']

export const programPath = (name: string): string =>
  execFileSync('sh', ['-c', 'command -v "$1"', 'sh', name], { encoding: 'utf8' }).trim()

/**
 * Fills `folder` with the only programs of a PATH like that of macOS. There is no flock, getent, runuser, stat or ip,
 * and the others refuse GNU's options. `ps` and `sysctl` answer as they do there.
 * @param proc where these two find Linux's /proc
 */
export function makePortablePath(folder: string, proc = '/proc'): void {
  mkdirSync(folder, { recursive: true })
  const write = (name: string, script: string): void =>
    writeFileSync(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
  for (const name of unchanged) symlinkSync(programPath(name), join(folder, name))
  for (const [name, letters] of Object.entries(portable)) {
    write(
      name,
      `for word do
  case $word in
  --) break ;;
  --* | -*[!${letters}_]*) echo "${name}: illegal option $word" >&2; exit 1 ;;
  -*) ;;
  *) break ;;
  esac
done
exec ${programPath(name)} "$@"`,
    )
  }
  write(
    'ps',
    `case $* in '-p '[0-9]* | '-o stat= -o lstart= -p '[0-9]*) ;; *) exit 2 ;; esac
for pid do :; done
read -r line 2>/dev/null <${proc}/$pid/stat || exit 1
set -- \${line##*) }
while read -r key value; do [ "$key" != btime ] || boot=$value; done <${proc}/stat
exec ${programPath('date')} -d "@$((boot + \${20} / 100))" "+$1s   %a %b %e %T %Y    "`,
  )
  write('sysctl', `[ "$*" = '-n kern.bootsessionuuid' ] && cat ${proc}/sys/kernel/random/boot_id`)
}
