import { leastGo } from '../base/constants.ts'
import { isUnderSudo } from '../base/system/permission.ts'
import { proxySettings } from '../base/system/proxy.ts'

/**
 * For a host that can neither download nor build. Commands in backquotes are printed the way the user called
 * Holdfast.
 */
export const takeBundle =
  'Or take everything from a bundle that `holdfast assets bundle FILE` wrote on another machine: `holdfast assets fetch --bundle FILE`.'

/** @param sudo see `isUnderSudo`. */
export const installGo = (sudo: boolean, version = leastGo): string =>
  [
    `Install Go ${version} or newer.`,
    ...(sudo
      ? ['Under sudo, your own Go may not be on the PATH: try `sudo env "PATH=$PATH" holdfast …`.']
      : []),
    takeBundle,
  ].join(' ')

/** What to do about a download that failed for this reason. */
export function connectionRemedy(reason: string, env: NodeJS.ProcessEnv): string {
  if (/certificate/i.test(reason))
    return 'If a proxy inspects TLS, add its CA to this system’s certificates, or name it in NODE_EXTRA_CA_CERTS.'
  if (proxySettings(env).HTTPS_PROXY) return 'Check the connection, and the proxy in HTTPS_PROXY.'
  return isUnderSudo(env)
    ? 'Check the connection. sudo removes proxy settings: if you need a proxy, use `sudo --preserve-env=HTTPS_PROXY,NO_PROXY`.'
    : 'Check the connection, and set HTTPS_PROXY if you need a proxy.'
}
