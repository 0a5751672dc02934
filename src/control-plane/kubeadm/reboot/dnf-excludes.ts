import { quote } from '../../../base/exec/ssh-command.ts'

/** dnf has no hold without a plugin. So its configuration excludes the Kubernetes packages while a patch runs. Pure. */

/** dnf 4, dnf 5 and their `yum` all read it. */
export const dnfConfigFile = '/etc/dnf/dnf.conf'

/** The first name matches no package. It marks the one line that Holdfast adds. */
const excluded = 'holdfast-patch,kubeadm,kubectl,kubelet'
const ownLine = `^(excludepkgs=| )${excluded}$`

/** The sed command that adds that line. A second key would replace the host's own list, so it continues that list. */
function insertion(config: string): string {
  const lines = config.split('\n')
  const main = lines.findIndex((line) => /^\[main\]/.test(line))
  if (main < 0) return `$a\\[main]\\nexcludepkgs=${excluded}`
  const end = lines.findIndex((line, at) => at > main && line.startsWith('['))
  const own = lines
    .slice(0, end < 0 ? undefined : end)
    .findLastIndex((line) => /^exclude(pkgs)?\s*=/.test(line))
  return own > main ? `${own + 1}a\\ ${excluded}` : `${main + 1}a\\excludepkgs=${excluded}`
}

/**
 * Shell code after which dnf skips the Kubernetes packages until that shell exits, which it does even if Holdfast is
 * killed. If the host crashes, the line stays until the next patch.
 * @param config the contents of the file; undefined on a host without dnf
 */
export function excludingKubernetes(config: string | undefined, file = dnfConfigFile): string {
  if (!config) return ''
  const sed = (command: string): string => `sed -i -E --follow-symlinks ${quote(command)} ${quote(file)}`
  const removal = `trap ${quote(sed(`/${ownLine}/d`))} EXIT; trap 'exit 143' HUP INT TERM`
  return new RegExp(ownLine, 'm').test(config) ? removal : `${removal}\n${sed(insertion(config))} || exit`
}
