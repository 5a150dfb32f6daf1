#!/usr/bin/env bash
# Checks the console's page. Exits with 3 if Node.js, its packages or Chromium are not to be had.
# usage: run.sh lints
#        run.sh quick|all BINARIES    (one browser test on one broker, or all on three)
set -euo pipefail

case ${1:-}:$# in
lints:*) ;;
quick:2 | all:2) CORELOG=$(realpath "$2")/corelog ;;
*)
    echo "usage: $0 lints | quick BINARIES | all BINARIES" >&2
    exit 2
    ;;
esac
cd "$(dirname "$0")/.."

missing() {
    echo "cannot check the console's page without $1" >&2
    exit 3
}

node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' || missing "Node.js 26 or newer"
if [ "$1" != lints ]; then
    CHROMIUM=${CHROMIUM:-$(command -v chromium || command -v chromium-browser)} || missing "Chromium (apt install chromium)"
fi

# The browser tests need only `dependencies`, which install faster.
packages=--omit=dev
[ "$1" != lints ] || packages=--include=dev
npm ls "$packages" > /dev/null 2>&1 ||
    npm ci "$packages" --prefer-offline --ignore-scripts --no-audit --no-fund --fetch-retries 1 ||
    missing "npm's packages"

if [ "$1" = lints ]; then
    (cd vendor && sha256sum --check --quiet SHA256SUMS)
    node_modules/.bin/prettier --check .
    node_modules/.bin/tsc
    node_modules/.bin/eslint
else
    export CORELOG CHROMIUM
    exec node --test-reporter spec "tests/$1.mjs"
fi
