#!/usr/bin/env bash
# Fuzzes the Kafka decoders with mutated messages for SECONDS (default: an hour).
#
#   fuzz_kafka.sh [SECONDS]
#
# CORELOG_TEST_SEED replays the run that printed that seed.
set -euo pipefail
cd "$(dirname "$0")/.."
CORELOG_TEST_FUZZ_SECONDS=${1:-3600} cargo test --profile seeds --locked --lib hostile -- --nocapture
