# Every guide's shell begins with this file. Hidden steps and the files in `scenes` call its functions.
[ -d /run/manual ] && [ $$ = 1 ] || { echo "this file is only for the shell of machine.sh" && return 1; }

# eventually COMMAND...: repeats the command until it succeeds, for at most a minute.
eventually() {
    local deadline=$((SECONDS + 60))
    until "$@"; do
        [ $SECONDS -lt $deadline ] || { echo "still failing after a minute: $*" && return 1; }
        sleep 0.3
    done
}

# fails_with TEXT COMMAND_LINE
fails_with() {
    local printed status=0
    printed=$(eval "$2" 2>&1) || status=$?
    echo "$printed"
    [[ $status != 0 && $printed == *"$1"* ]] || { echo "this should fail with $1: $2" && return 1; }
}

# save PATH TEXT
save() { mkdir -p "$(dirname "$1")" && printf %s "$2" > "$1"; }

# --- Processes

has_ended() { ! kill -0 "$1" 2> /dev/null; }

# end_process SIGNAL PID
end_process() { ! kill "-$1" "$2" 2> /dev/null || eventually has_ended "$2"; }

# Stops what the page has left running, as Ctrl-C in the other terminals would.
stop_jobs() {
    local pid
    for pid in $(jobs -p); do end_process TERM "$pid"; done
}

times_ready() { grep -cE '^http |^Ctrl-C stops|^\{.*"brokers"' "$1" || true; }

# await_ready PID OUTPUT COUNT: waits until brokers or clusters have printed their addresses so often.
await_ready() {
    until [ "$(times_ready "$2")" -ge "$3" ]; do
        ! has_ended "$1" || { echo "the server ended at its start: $(tail -n 20 "$2")" && return 1; }
        sleep 0.1
    done
}

# --- The service

# start_broker [FLAG...]: starts the service as the user corelog. Its restarts keep the flags.
start_broker() {
    service_flags=("$@")
    systemctl start corelog
}

systemctl() {
    case $* in
    "start corelog" | "enable --now corelog")
        has_ended "$(cat /run/service.pid)" || return 0
        : > /run/service.log
        setpriv --reuid corelog --regid corelog --clear-groups \
            corelog-broker --config /etc/corelog/corelog.toml "${service_flags[@]}" &>> /run/service.log &
        echo $! > /run/service.pid
        disown
        await_ready $! /run/service.log 1
        ;;
    "stop corelog") end_process TERM "$(cat /run/service.pid)" ;;
    "restart corelog") systemctl stop corelog && systemctl start corelog ;;
    "enable --now corelog-mirror")
        local options
        read -ra options < <(sed -n 's/^MIRROR_OPTIONS=//p' /etc/corelog/mirror.env)
        setpriv --reuid corelog --regid corelog --clear-groups corelog mirror run "${options[@]}" &> /run/mirror.log &
        echo $! > /run/mirror.pid
        ;;
    "disable --now corelog-mirror") end_process TERM "$(cat /run/mirror.pid)" ;;
    *) echo "the stand-in for systemctl lacks \`$*\`" && return 1 ;;
    esac
}

journalctl() { cat /run/service.log; }

# --- A local cluster

# start_cluster BROKERS [FLAG...]
start_cluster() {
    : > /run/cluster.log
    corelog cluster start --data-dir cluster --format json --brokers "$@" &>> /run/cluster.log &
    echo $! > /run/cluster.pid
    disown
    await_ready $! /run/cluster.log 1
}

broker_pid() { grep '"brokers"' /run/cluster.log | tail -n 1 | jq -e ".brokers[] | select(.id == $1).pid"; }
signal_broker() { local pid && pid=$(broker_pid "$2") && end_process "$1" "$pid"; }
kill_broker() { signal_broker KILL "$1"; }
stop_broker() { signal_broker TERM "$1"; }
stop_cluster() { end_process TERM "$(cat /run/cluster.pid)"; }

start_stopped() {
    local count=$(($(times_ready /run/cluster.log) + 1))
    kill -USR1 "$(cat /run/cluster.pid)"
    await_ready "$(cat /run/cluster.pid)" /run/cluster.log $count
}

# --- Client libraries, which cannot be downloaded here

use_java() {
    local jars=("$CLIENTS"/kafka-4/{kafka-clients,slf4j-api}-*.jar) IFS=:
    export CLASSPATH="${jars[*]}" JDK_JAVA_OPTIONS='-XX:+UseSerialGC -XX:TieredStopAtLevel=1'
}

use_python() { export PYTHONPATH=$CLIENTS/confluent-kafka PYTHONUNBUFFERED=1; }

use_go() {
    cp "$CHECKOUT"/tools/conformance/go/go.{mod,sum} .
    export GOPROXY=off
}

# `cargo run` links the program against the libraries of the release build, which saves minutes.
use_rust() {
    cp "$CHECKOUT/rust-toolchain.toml" .
    cargo() {
        [ "$1" = run ] || { command cargo --offline "$@"; return; }
        local client tokio libraries=("$PROGRAMS"/build/*/*/out)
        client=$(ls -t "$PROGRAMS"/build/corelog-client/*/out/libcorelog_client-*.rlib | sed -n 1p)
        # Of several builds of tokio, the client names the one that it uses.
        for tokio in "$PROGRAMS"/build/tokio/*/out/libtokio-*.rlib; do
            ! grep -qF "$(basename "${tokio##*-}" .rlib)" "$client" || break
        done
        rustc --edition 2024 -D warnings -C panic=abort "${libraries[@]/#/-Ldependency=}" \
            --extern "corelog_client=$client" --extern "tokio=$tokio" src/main.rs
        # In the background, the job's signals must reach the program.
        if [ $BASHPID = $$ ]; then ./main; else exec ./main; fi
    }
}

# Stops everything, and returns to a fresh installation.
reset() {
    touch /run/{service,cluster}.pid
    stop_jobs
    stop_cluster
    systemctl stop corelog
    service_flags=()
    cd /home/reader
    ! mountpoint -q /var/lib/corelog || umount /var/lib/corelog
    rm -rf cluster corelog-cluster corelog-data /var/lib/corelog
    install -d -o corelog -g corelog -m 0750 /var/lib/corelog
    install -g corelog -m 0640 "$CHECKOUT/tools/packaging/corelog.toml" /etc/corelog
}

reset
