#!/usr/bin/env bash
# Runs SEEDS seeds of simulations, from FIRST on (default 0): those whose name holds one of TESTS, by
# default the power cuts and deaths of the process. Each core takes a share, if it is worth it. A failing
# seed is named, with what replays it.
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
# A seed takes the memory that the last one has freed.
export MIMALLOC_PURGE_DELAY=-1
if [ "$seeds" -ge "${CORELOG_TEST_OPTIMISE_FROM:-500}" ]; then
    # Optimised code is worth its compilation, which takes five minutes or more.
    selection=(--profile seeds --package "corelog-$crate")
else
    # That of .ci/run: nothing is compiled once more.
    selection=(--workspace ${CORELOG_TEST_FEATURES:+--features "$CORELOG_TEST_FEATURES"})
fi
binary=$(cargo test "${selection[@]}" --locked --lib --no-run --message-format json-render-diagnostics |
    sed -n "s|.*\"executable\":\"\([^\"]*/corelog_$crate-[^\"/]*\)\".*|\1|p")
cd "broker/crates/$crate"
for test in "${tests[@]}"; do
    if [ -z "$("$binary" --list --format terse "$test")" ]; then
        echo "corelog-$crate has no test whose name holds $test: see --crate" >&2
        exit 2
    fi
done

# Some simulations want to see this and that in all their seeds together.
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
