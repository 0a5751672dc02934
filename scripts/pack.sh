#!/bin/sh
# Builds lib/, the compiled form that the npm package ships: Node runs no TypeScript below node_modules.
# npm runs this for `npm pack`, and in its own clone when someone installs from a git URL, with whatever Node they have.
set -eu
cd "$(dirname -- "$0")/.."
# For a git URL, npm passes --global on to the `npm install` in its clone. That replaces the folder into which the first
# npm is unpacking, and leaves a broken package: https://github.com/npm/cli/issues/6984
if [ -n "${_PACOTE_NO_PREPARE_-}" ] && { [ "${npm_config_global-}" = true ] || [ "${npm_config_location-}" = global ]; }; then
  echo 'holdfast: npm cannot install this package globally from a git URL in one step. Use:
  npm install --global "$(npm pack --silent GIT_URL)"' >&2
  exit 1
fi
if [ ! -x node_modules/.bin/tsc ] || [ ! -x node_modules/.bin/node ]; then
  # npm passes on the flags of the user's command. They are not meant for this folder.
  env -u npm_config_global -u npm_config_location -u npm_config_dry_run ./holdfast --install-only
fi
exec node_modules/.bin/node scripts/pack.ts
