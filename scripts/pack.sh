#!/bin/sh
# Builds lib/, the compiled form that the npm package ships: Node runs no TypeScript below node_modules.
# npm runs this for `npm pack`, and in its own clone when someone installs from a git URL, with whatever Node they have.
set -eu
cd "$(dirname -- "$0")/.."
if [ ! -x node_modules/.bin/tsc ] || [ ! -x node_modules/.bin/node ]; then
  # npm passes on the flags of the user's command. They are not meant for this folder.
  env -u npm_config_global -u npm_config_location -u npm_config_omit -u npm_config_dry_run ./holdfast --install-only
fi
exec node_modules/.bin/node scripts/pack.ts
