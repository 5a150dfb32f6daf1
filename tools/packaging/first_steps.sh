#!/usr/bin/env bash
# Runs the README's section "Run a broker" with installed programs, in an empty directory and a
# network of its own. It needs root and kcat.
#
#   tools/packaging/first_steps.sh DIRECTORY_OF_PROGRAMS [README]
set -euo pipefail
programs=$(realpath "${1:?which directory has corelog and corelog-broker?}")
readme=$(realpath "${2:-$(dirname "$0")/../../README.md}")

follow_readme() {
    local command server= counts=0
    ip link set lo up
    while read -r -u 3 command; do
        echo "\$ $command"
        command=${command//target\/release/\"\$programs\"}
        case $command in
        *'&' | *'cluster start'*)
            [ -z "$server" ] || { kill "$server" && wait "$server"; }
            eval "exec ${command%&}" &
            server=$!
            "$programs/corelog" cluster health --wait --timeout 2m
            ;;
        *'wc -l')
            eval "$command" | grep -x 100000
            counts=$((counts + 1))
            ;;
        *) eval "$command" ;;
        esac
    done 3< commands
    kill "$server"
    wait "$server"
    [ "$counts" -gt 0 ]
}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
sed -n '/^## Run a broker/,/^## /p' "$readme" | sed -n '/^```sh/,/^```$/p' | grep -Ev '^(```|#|cargo )' > commands
export programs
export -f follow_readme
unshare --net --pid --fork --kill-child bash -euo pipefail -c follow_readme
echo "ok: the README's first steps"
