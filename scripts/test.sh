#!/bin/sh
# `npm test`: installs Node 24 and the packages, with which scripts/test.ts runs everything.
set -eu
cd "$(dirname -- "$0")/.."
./holdfast --install-only
PATH=$PWD/node_modules/.bin:$PATH
export PATH
exec node scripts/test.ts
