/*
 * Shell scripts that take a command through a sudo that needs a password or a terminal. They write no files, and need
 * only a POSIX shell, coreutils, setsid and /proc. `$p` is the password, and `$n` is a line break.
 */

/** Some login shells reject line breaks within quotes. */
const oneLine = (script: string): string => script.trim().replace(/\n\s*/g, ' ')

/** Our own prompt is the same in every locale and in every sudo. */
const prompt = 'holdfast-sudo-prompt'
const started = 'holdfast-sudo-started'
const handshakeTimeoutS = 60

/** `pipe R W` is pipe(2), which the shell lacks. */
const definePipe = oneLine(`
pipe() {
  k=$(: | { exec 3<&0; sleep ${handshakeTimeoutS} >/dev/null 2>&1 & echo $! ; });
  eval "exec $1</proc/$k/fd/3 $2>/proc/$k/fd/3";
  kill -9 $k;
}`)

/**
 * Replaces the shell with sudo, which runs "$@". sudo gets the password only when it prompts, and gets stdin only once
 * the command has started, so neither can be mistaken for the other. A prompt that has no answer kills sudo, because
 * pam_faillock would count end of input as a wrong password. `-k` ignores a cached timestamp, which could expire.
 * sudo's own output is shown only if the command does not start.
 */
export const answerSudo = oneLine(`
${definePipe};
read -r me k </proc/self/stat;
pipe 4 5; pipe 6 7; exec 3<&0;
{
  trap "" HUP; exec <&6 >&2 4<&- 7>&-; o=;
  while IFS= read -r l; do case $l in
    *${prompt}*)
      o="$o"${prompt}" $(id -un)@$(uname -n)/$(cat /etc/machine-id 2>/dev/null)$n";
      [ -n "$p" ] || { printf %s "$o"; kill -9 $me; exit; };
      printf "%s$n" "$p" >&5; p=;;
    *${started})
      [ -t 3 ] || { cat <&3 >&5 2>&- & };
      exec cat 3<&- 5>&-;;
    *) o=$o$l$n;;
  esac; done;
  printf %s "$o$l";
} &
exec sudo -k -S -H -p "${prompt}$n" --
  sh -c 'echo ${started} >&2; if [ -t 1 ]; then exec <&1 2>&1; fi; exec "$@"' sh "$@" <&4 2>&7 3<&- 4<&- 5>&- 6<&- 7>&-`)

const promptLine = new RegExp(`${prompt} (.*)\n`, 'g')

/** The account, once for each time that sudo asked for its password. */
export const promptsIn = (stderr: string): string[] =>
  [...stderr.matchAll(promptLine)].map(([, account = '']) => account)

/** What sudo wrote after its first prompt, which leaves out the lecture. */
export const afterPrompt = (stderr: string): string =>
  stderr.slice(stderr.indexOf(prompt)).replace(promptLine, '').replaceAll('] Password: ', '')

/**
 * A second session, for what the command's own cannot carry: the password if stdin is the caller's, and the terminal
 * for `requiretty`, which would merge stdout with stderr and has no binary-safe end of input. It prints `id` and its PID,
 * reads the password, and serves one request. It either passes the password on, or runs sudo on the pipes of a PID.
 * `setsid` lets the command finish if the terminal hangs up. Its parent stays, so that sudo keeps relaying its pipes.
 * The terminal stays in canonical mode, because pam_tty_audit would log a password that is read in raw mode.
 */
export const sideSession = (id: string): string =>
  oneLine(`
${definePipe};
if [ -t 0 ]; then stty -echo || exit; fi;
pipe 7 8; pipe 6 9;
echo "${id} $$ ready";
p=$(timeout --foreground ${handshakeTimeoutS} head -n 1);
r=$(timeout --foreground ${handshakeTimeoutS} head -n 1 <&7) || exit;
if [ "$r" = password ]; then printf "%s$n" "$p" >&9; exit; fi;
set -- sh -c 'trap : HUP; setsid "$@"; exit $?' sh "$@";
(exec </proc/$r/fd/0 >/proc/$r/fd/1 2>/proc/$r/fd/2 8>&- 9>&-; ${answerSudo});
echo $? >&9`)

/** The counterpart of `sideSession`. If that is gone, it exits as `ssh` does when a connection is lost. */
export const joinSideSession = (id: string, pid: string, needsTty: boolean): string =>
  oneLine(`
grep -qs ${id} /proc/${pid}/cmdline || exit 255;
ask() { { echo $1 >/proc/${pid}/fd/8; IFS= read -r p; } </proc/${pid}/fd/6 || exit 255; };
${needsTty ? '[ -t 0 ] || { (ask $$; exit $p); exit $?; };' : ''}
ask password;
${answerSudo}`)
