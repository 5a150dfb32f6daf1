#!/usr/bin/env bash
# Runs SEEDS seeds, from FIRST on (default 0), of the tests whose name contains one of TESTS: by default
# power cuts and crashes. The seeds are divided among the cores. A failure prints how to replay its seed.
# The tests are those of broker/crates/simulation, or of the crate that --crate names, such as `shard`.
# usage: seeds.sh [--crate NAME] SEEDS [FIRST [TESTS...]]
#
# Tests:
# - `a_cluster_keeps`, `planned_moves`: random faults; drains and restarts
# - `cluster_simulation::scenarios`: scripted failures, many known from other systems
# - `cluster_simulation::every_seed`: determinism
# - `one_bad_disk`, `what_several_bad`, `bit_rot`: silent corruption and its repair
# - `in_sync_replicas_hold`: logs that were repaired offline, and topics that are created again
# - `nothing_stands_still`: progress and memory use under a lasting fault
# - `a_half_dead_broker`: slow or partly reachable brokers
# - `a_stalled_consumer`: logs that change while a response is sent
# - `a_cluster_looks_after`, `automation_does_no_harm`: automatic balancing
# - `finite_disks`: full disks
# - `tiered_topics_keep`, `a_bucket_keeps`: tiered storage, lost objects, cloned clusters
# - `a_mirror_holds`: mirrors, with two copiers, promotions and reversals
# - `a_share_group_keeps`, `share_groups::scripted`, `share_groups::operations`: share groups
# - `exactly_once::every_transaction`: transactions
# - `moves_between_shards`: several of these workloads, with partitions that move and crashes at each step
# - `a_withdrawn_right`: changing users, ACLs and secrets
# - `logs_follow_each_other`: one partition whose leader changes many times a second
# - `following::bugs_planted`: the same with seven canaries, one for each seed
# - `power_cuts::no_`, `volume_faults::no_`: the log alone: power cuts, read errors, snapshots
# - `keyed_power_cuts`, `a_steady_load` (crate `log`): the log on disks of limited speed
# - `a_random_cluster` (crate `balance`): replica placement alone
# - `quorum::tests::random` (crate `controller`): the metadata quorum alone
#
# Variables:
# - `CORELOG_TEST_KEEP_GOING=1`: Runs the remaining seeds after a failure.
# - `CORELOG_TEST_FAULT=SlowDisk,Pauses`: Selects the faults of `a_half_dead_broker`.
# - `CORELOG_TEST_LIMIT=partitions`, `connections` or `batches`: Runs `nothing_stands_still` at that limit.
# - `CORELOG_TEST_LOADS=volume/sync/80/4`, `CORELOG_TEST_TRACE=13-13.5`: Selects the device, durability,
#   percent load and shards of `a_steady_load`, and prints the I/O of those seconds.
# - `CORELOG_TEST_PARTITIONS=100000`: Sizes the timing test `a_large` of crate `balance`.
# - `CORELOG_TEST_VERIFY=PATH/corelog`: Ends `bit_rot` and `a_cluster_looks_after` with `corelog log verify`.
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
