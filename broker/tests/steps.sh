#!/usr/bin/env bash
# Runs STEPS random steps (default 1,000,000) of each of the random tests of groups, of their
# coordinator and of idempotent producers. A failing seed is named.
# usage: steps.sh [STEPS]
set -euo pipefail
cd "$(dirname "$0")/../.."
CORELOG_TEST_STEPS="${1:-1000000}" exec cargo test --profile seeds --locked --lib \
    --package corelog-coordinator --package corelog-replica -- --nocapture \
    groups_survive_what_their_members_do \
    no_partition_has_two_owners_and_every_group_left_alone_settles \
    a_rebuilt_coordinator_knows_all_that_was_decided \
    a_share_partition_equals_its_model_whenever_it_is_reloaded \
    every_batch_stands_in_the_log_once
