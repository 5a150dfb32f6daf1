#!/usr/bin/env bash
# Has real Kafka clients do their ordinary work with a fresh broker, and checks what comes out.
#
#   run.sh [--only CLIENT]... [--quick] [--security | --share-groups] [--checks NAMES] [--brokers N] [--clients DIR]
#          [--table] [DIR]
#
#   DIR            folder of the binaries corelog-broker and corelog, or the broker itself with corelog
#                  beside it (default: $CORELOG_BROKER, then target/release)
#   --only CLIENT  only this client (see `all` in clients.sh); may be repeated
#   --quick        only the clients that take little time
#   --security     checks TLS, logins and ACLs instead, with the clients `secured` of clients.sh
#   --share-groups checks share consumers under kills instead, with the clients `sharing` of clients.sh
#   --checks NAMES only the checks whose names begin with one of these, separated by |, such as `transactions`
#   --brokers N    a cluster of so many brokers in the place of one, with up to three replicas (default: 1)
#   --clients DIR  keep the installed clients there, for the next run (default: a temporary folder)
#   --table        write the table of README.md anew from this run, which is of all clients then
#
# clients.sh installs the clients, in fixed versions. One line for each check:
#
#   ok|FAIL|skip CLIENT CHECK (detail)
#
# CLIENT+shards is the client against `kafka.shard.listeners=true`, where each shard is a node.
# Exit codes: 0 all well, 1 a check failed, 2 wrong usage, 3 no client could be installed. A client that could not be
# installed is named by a line `SKIPPED CLIENT (why)` and fails nothing.
set -uo pipefail
# Each job gets its own process group, so that it can be killed with its children.
set -m
here=$(cd "$(dirname "$0")" && pwd)

# Checks of the second run, with a node for each shard: those that depend on partition leadership.
shard_checks='metadata|list-of-topics|round-trip|produce-and-consume|query-of-offsets|offsets-for|commits|group-goes-on|two-|admin-topics|admin-configs|admin-groups|admin-delete'
shard_checks+='|transactions-commit|transactions-fenced|transactions-offsets|transactions-admin'
# Clients mostly wait, so several run concurrently.
at_a_time=6

usage() {
    sed -n '2,/^set/{/^set/d;s/^# \{0,1\}//;p}' "$0" >&2
    exit 2
}

. "$here/clients.sh"

only=() brokers=1 checks='' clients='' table='' suite='' binaries=${CORELOG_BROKER:-$here/../../target/release}
# The broker would parse this variable as a setting.
unset CORELOG_BROKER
while [ $# -gt 0 ]; do
    case $1 in
    --only)
        [[ $# -gt 1 && " ${all[*]} " == *" $2 "* ]] || usage
        only+=("$2") && shift
        ;;
    --clients)
        [ $# -gt 1 ] || usage
        clients=$2 && shift
        ;;
    --checks)
        [[ $# -gt 1 && $2 ]] || usage
        checks=$2 && shift
        ;;
    --brokers)
        [[ $# -gt 1 && $2 == [1-9] ]] || usage
        brokers=$2 && shift
        ;;
    --quick) only+=("${quick[@]}") ;;
    --security) suite=security suite_clients=("${secured[@]}") ;;
    --share-groups) suite=share-groups suite_clients=("${sharing[@]}") ;;
    --table) table=yes ;;
    -*) usage ;;
    *) binaries=$1 ;;
    esac
    shift
done
# The table needs a full run against a single broker.
[[ ! $table || (${#only[@]} = 0 && ! $checks && ! $suite && $brokers = 1) ]] || usage
if [ "$suite" ]; then
    all=("${suite_clients[@]}")
    for client in "${only[@]}"; do
        [[ " ${all[*]} " == *" $client "* ]] || usage
    done
fi
[ ${#only[@]} -gt 0 ] || only=("${all[@]}")

# Intersects two lists of name prefixes.
in_both() {
    local IFS='|' one other both=()
    for one in $1; do
        for other in $2; do
            [[ $one == "$other"* ]] && both+=("$one") || [[ $other != "$one"* ]] || both+=("$other")
        done
    done
    echo "${both[*]}"
}
export CHECKS=$checks BROKERS=$brokers NODES=$brokers REPLICAS=$((brokers < 3 ? brokers : 3))
[ ! "$checks" ] || shard_checks=$(in_both "$checks" "$shard_checks")

broker=$binaries
[ -d "$binaries" ] && broker=$binaries/corelog-broker
export CORELOG=${CORELOG:-$(dirname "$broker")/corelog}
# For checks that restart a broker of their own.
export BROKER=$broker
for binary in "$broker" "$CORELOG"; do
    [ -x "$binary" ] || {
        echo "there is no $binary: build it first, or name the folder that holds it" >&2
        exit 2
    }
done

work=$(mktemp -d)
mkdir "$work/tmp" "$work/skipped"
# Keep temporary files in the work directory, which is removed on exit.
export TMPDIR=$work/tmp PYTHONDONTWRITEBYTECODE=1
clients=${clients:-$work/clients}
mkdir -p "$clients" && clients=$(cd "$clients" && pwd)
declare -A broker_pid kafka native
lines=$work/lines
: >"$lines"

finish() {
    trap - EXIT
    local job
    for job in $(jobs -p); do
        kill -KILL -- "-$job" 2>/dev/null
    done
    wait 2>/dev/null
    rm -rf "$work"
}
trap finish EXIT
trap 'exit 1' INT TERM

wanted() { [[ " ${only[*]} " == *" $1 "* ]]; }
installed() { [ ! -e "$work/skipped/$1" ]; }

# --- The broker

# Starts a broker or a cluster of the given name, with the given settings, on an empty directory.
# Clients are given the address of one broker, and find the others.
start_broker() {
    local name=$1 waited=0 out=$work/$1.out && shift
    local command=("$broker" --listen 127.0.0.1:0 --http-listen 127.0.0.1:0 --kafka-listen 127.0.0.1:0)
    # Kafka's session timeout: on a small machine the clients starve the brokers of CPU.
    [ "$brokers" = 1 ] || command=("$CORELOG" cluster start --brokers "$brokers" --free-ports --program "$broker"
        --set broker.session.timeout.ms=9000)
    : >"$out"
    "${command[@]}" --data-dir "$work/$name.data" --cores 2 --set journal.file.bytes=8MiB "$@" >"$out" 2>"$work/$name.log" &
    broker_pid[$name]=$!
    until kafka[$name]=$(sed -nE 's/^(kafka |.*bootstrap.servers=)([^,]*).*/\2/p' "$out") && [ -n "${kafka[$name]}" ]; do
        if ! kill -0 "${broker_pid[$name]}" 2>/dev/null || [ $((waited++)) -gt $((300 * brokers)) ]; then
            show_logs "$name" 20
            tell "FAIL $name start"
            exit 1
        fi
        sleep 0.1
    done
    native[$name]=$(sed -nE 's/^(native |.*CORELOG_BROKERS=)([^,]*).*/\2/p' "$out")
}

show_logs() { tail -n "$2" "$work/$1.log" "$work/$1.data"/broker-*.log >&2 2>/dev/null; }

# Stops a broker, which must still be running and must exit cleanly.
stop_broker() {
    local name=$1 pid=${broker_pid[$1]} status=0 waited=0
    kill -TERM "$pid" 2>/dev/null
    while kill -0 "$pid" 2>/dev/null; do
        [ $((waited++)) -lt 300 ] || kill -KILL "$pid" 2>/dev/null
        sleep 0.1
    done
    wait "$pid" || status=$?
    # A cluster survives a broker's exit, so check its output too.
    if [ "$status" = 0 ] && ! grep -q '^corelog: broker . has ended' "$work/$name.log"; then
        tell "ok $name clean-stop"
    else
        show_logs "$name" 40
        tell "FAIL $name clean-stop (exit code $status)"
    fi
}

# --- The checks

tell() { printf '%s\n' "$1" | tee -a "$lines"; }

# Runs the checks of one client ($1: CLIENT or CLIENT+shards). +shards runs only those that depend
# on partition leadership.
check() {
    local name=$1 client=${1%+shards} on=broker status=0 told=$work/told-$1
    if [ "$name" != "$client" ]; then
        on=broker+shards
        export NODES=$((2 * brokers)) CHECKS=$shard_checks
    fi
    NATIVE=${native[$on]} "run_$client" "$client" "${kafka[$on]}" >"$told" 2>"$told.log" || status=$?
    # The checks exit with 0 or 1; any other status means that the client crashed or timed out.
    [ "$status" -le 1 ] && grep -q "^version" "$told" || echo "FAIL $client its-whole-run (exit code $status)" >>"$told"
    sed -E -i "s/^(ok|FAIL|skip|version) $client( |$)/\1 $name\2/" "$told"
    if grep -q "^FAIL" "$told"; then
        { echo "-- $name, standard error:" && tail -n 60 "$told.log"; } >&2
    fi
    flock "$lines" tee -a "$lines" <"$told"
}

# Runs the checks of several clients, some at a time.
check_all() {
    local name running=() pid left
    for name in "$@"; do
        while [ ${#running[@]} -ge "$at_a_time" ]; do
            left=()
            for pid in "${running[@]}"; do
                kill -0 "$pid" 2>/dev/null && left+=("$pid")
            done
            running=("${left[@]}")
            sleep 0.2
        done
        check "$name" &
        running+=("$!")
    done
    [ ${#running[@]} = 0 ] || wait "${running[@]}"
}

install_all() {
    local client
    for client in "$@"; do
        install "$client"
    done
}

# Runs every installed client against a single listener, then some checks against per-shard
# listeners.
check_installed() {
    local client ready=()
    for client in "$@"; do
        ! installed "$client" || ready+=("$client")
    done
    [ ! "$shard_checks" ] || ready+=("${ready[@]/%/+shards}")
    check_all "${ready[@]}"
}

tell_skipped() {
    for client in "${only[@]}"; do
        installed "$client" || tell "SKIPPED $client ($(cat "$work/skipped/$client"))"
    done
    if ! grep -qv '^SKIPPED ' "$lines"; then
        echo "no client could be installed" >&2
        exit 3
    fi
}

summarize() {
    printf '%s checks: %s ok, %s failed, %s skipped; %s clients not installed\n' \
        "$(grep -cE '^(ok|FAIL|skip) ' "$lines")" "$(grep -c '^ok ' "$lines")" "$(grep -c '^FAIL ' "$lines")" \
        "$(grep -c '^skip ' "$lines")" "$(grep -c '^SKIPPED ' "$lines")"
    ! grep -q '^FAIL ' "$lines"
}

if [ "$suite" ]; then
    ready=()
    for client in "${only[@]}"; do
        ! install "$client" || ready+=("$client")
    done
    if [ ${#ready[@]} -gt 0 ]; then
        { "run_$suite" "${ready[@]}" || echo "FAIL broker $suite-checks"; } | tee -a "$lines" &
        wait
    fi
    tell_skipped
    summarize
    exit
fi

# Compiled clients run last, so that they do not delay the others.
at_once=() later=()
for client in "${all[@]}"; do
    if wanted "$client"; then
        [[ " ${compiled[*]} " == *" $client "* ]] && later+=("$client") || at_once+=("$client")
    fi
done
install_all "${later[@]}" &
compiling=$!
# Another run may be installing into the same folder.
{ flock 8 && install_all "${at_once[@]}"; } 8>"$clients/install.lock"

start_broker broker
start_broker broker+shards --set kafka.shard.listeners=true
# They go through confluent-kafka where there is no kcat.
if wanted kcat && { installed kcat || install confluent-kafka; }; then
    check real-lines &
    real_lines=$!
fi
check_installed "${at_once[@]}"
wait "$compiling" ${real_lines:-}
check_installed "${later[@]}"

tell_skipped
stop_broker broker
stop_broker broker+shards

if [ "$table" ]; then
    python3 "$here/python/table.py" "$lines" "$here/README.md" || exit 1
fi
summarize
