#!/usr/bin/env bash
# Kills a release-built broker under load, ROUNDS times in each mode (default 200): at two durability
# levels, while segments are closed and deleted all the time, and while they are compacted, too.
# usage: kill_loop.sh [ROUNDS]    It builds the broker, unless CORELOG_TEST_BROKER names one.
set -euo pipefail
cd "$(dirname "$0")/../.."
if [ -z "${CORELOG_TEST_BROKER:-}" ]; then
    cargo build --release --locked --package corelog-broker
    CORELOG_TEST_BROKER=$(realpath "${CARGO_TARGET_DIR:-target}")/release/corelog-broker
    export CORELOG_TEST_BROKER
fi
CORELOG_TEST_KILL_ROUNDS="${1:-200}" \
    exec cargo test --workspace --locked ${CORELOG_TEST_FEATURES:+--features "$CORELOG_TEST_FEATURES"} \
    --test behaviour -- --nocapture kill_loop
