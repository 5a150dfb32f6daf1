#!/usr/bin/env bash
# Checks that kafka-python reads the broker's segments, and vice versa.
#
#   run.sh [cargo options]
#
# Exit code 3: kafka-python could not be installed.
set -euo pipefail
cd "$(dirname "$0")"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
python3 -m venv "$work/venv" >&2 && "$work/venv/bin/pip" install --quiet --retries 1 \
    --disable-pip-version-check --requirement requirements.txt >&2 || {
    echo "kafka-python could not be installed" >&2
    exit 3
}
CORELOG_TEST_KAFKA_PYTHON="$work/venv/bin/python" \
    cargo test -p corelog-broker --test behaviour "$@" -- interop::kafka_python
