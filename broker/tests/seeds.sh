#!/usr/bin/env bash
# Runs SEEDS seeds of simulations, from FIRST on (default 0): those whose name holds one of TESTS, by
# default the power cuts and deaths of the process. Each core takes a share, if it is worth it. A failing
# seed is named, with what replays it.
# usage: seeds.sh SEEDS [FIRST [TESTS...]]
set -euo pipefail
cd "$(dirname "$0")/../.."
seeds=$1 first=${2:-0} tests=("${@:3}")
# A seed takes the memory that the last one has freed.
export MIMALLOC_PURGE_DELAY=-1
if [ "$seeds" -ge "${CORELOG_TEST_OPTIMISE_FROM:-500}" ]; then
    # Optimised code is worth its compilation, which takes five minutes or more.
    selection=(--profile seeds --package corelog-broker)
else
    # That of .ci/run: nothing is compiled once more.
    selection=(--workspace ${CORELOG_TEST_FEATURES:+--features "$CORELOG_TEST_FEATURES"})
fi
cargo test "${selection[@]}" --locked --lib --no-run

# Some simulations want to see this and that in all their seeds together.
least=100
cores=$(nproc)
cores=$((cores * least > seeds ? (seeds + least - 1) / least : cores))
share=$(((seeds + cores - 1) / cores))
workers=()
for ((core = 0; core < cores; core++)); do
    CORELOG_TEST_SEEDS=$share CORELOG_TEST_FIRST_SEED=$((first + core * share)) \
        cargo test --quiet "${selection[@]}" --locked --lib -- --nocapture "${tests[@]:-power_cuts::no_}" &
    workers+=($!)
done
status=0
for worker in "${workers[@]}"; do
    wait "$worker" || status=$?
done
exit "$status"
