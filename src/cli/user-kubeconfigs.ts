import { resolve } from 'node:path'
import { kubeconfigFiles } from '../state/pki/kubeconfig-file.ts'
import type { Io } from './io.ts'

/** The file of `--kubeconfig`, or else those that kubectl would read. */
export const userKubeconfigs = ({ env, cwd, userHome }: Io, given: string | undefined): readonly string[] =>
  given === undefined ? kubeconfigFiles(env, env['KUBECONFIG'] ? '' : userHome()) : [resolve(cwd, given)]
