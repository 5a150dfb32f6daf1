#!/usr/bin/env bash
# Runs SEEDS seeds, from FIRST on (default 0), of the tests whose name contains one of TESTS: by default
# power cuts and crashes. The seeds are divided among the cores. A failure prints how to replay its seed.
# The tests are those of broker/crates/simulation, or of the crate that --crate names, such as `shard`.
# usage: seeds.sh [--crate NAME] SEEDS [FIRST [TESTS...]]
set -euo pipefail
cd "$(dirname "$0")/../.."
crate=simulation
if [ "$1" = --crate ]; then
    crate=$2
    shift 2
fi
seeds=$1 first=${2:-0} tests=("${@:3}")
tests=("${tests[@]:-power_cuts::no_}")
# Keeps freed memory for the next seed.
export MIMALLOC_PURGE_DELAY=-1
if [ "$crate" != simulation ] && [ "$seeds" -ge "${CORELOG_TEST_OPTIMISE_FROM:-500}" ]; then
    # Unit tests are normally unoptimised. This many seeds repay a second build.
    selection=(--profile seeds --package "corelog-$crate")
else
    # The same selection as in .ci/run, so that nothing is recompiled.
    selection=(--workspace ${CORELOG_TEST_FEATURES:+--features "$CORELOG_TEST_FEATURES"})
fi
binary=$(cargo test "${selection[@]}" --locked --lib --no-run --message-format json-render-diagnostics |
    sed -n "s|.*\"executable\":\"\([^\"]*/corelog_$crate-[^\"/]*\)\".*|\1|p")
cd "broker/crates/$crate"
for test in "${tests[@]}"; do
    if [ -z "$("$binary" --list --format terse "$test")" ]; then
        echo "corelog-$crate has no test whose name contains $test: see --crate" >&2
        exit 2
    fi
done

# Some simulations assert that rare events occur, so each process needs enough seeds.
least=100
cores=$(nproc)
cores=$((cores * least > seeds ? (seeds + least - 1) / least : cores))
share=$(((seeds + cores - 1) / cores))
workers=()
for ((core = 0; core < cores; core++)); do
    CORELOG_TEST_SEEDS=$share CORELOG_TEST_FIRST_SEED=$((first + core * share)) \
        "$binary" --quiet --nocapture "${tests[@]}" &
    workers+=($!)
done
status=0
for worker in "${workers[@]}"; do
    wait "$worker" || status=$?
done
exit "$status"
