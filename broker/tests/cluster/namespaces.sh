#!/usr/bin/env bash
# Runs three brokers in separate network namespaces and has the kernel drop their packets: one way
# or both, all or a third, silently or with a reset. Unlike a proxy, this exercises real TCP
# behaviour. Clients can always reach every broker; `corelog-bench --verify --cluster 3` generates
# the load and checks it.
#
# Needs root, ip(8) and nft(8). Every link, rule and mount is in a namespace that ends with this script.
# usage: namespaces.sh BINARIES [SECONDS] [SEED]
set -euo pipefail
binaries=$(realpath "${1:?the folder with corelog, corelog-broker and corelog-bench}")
seconds=${2:-120}
seed=${3:-$RANDOM}

# Re-executes itself as PID 1 of new namespaces, so that nothing outlives it.
if [ $$ != 1 ]; then
    command -v nft > /dev/null || { echo "there is no nft: install nftables" >&2; exit 1; }
    exec unshare --net --mount --pid --fork --kill-child --mount-proc "$BASH" "$0" "$binaries" "$seconds" "$seed"
fi
if [ "$(ip -o link show up | wc -l)" != 0 ]; then
    echo "this network namespace is in use: start the script from a shell" >&2
    exit 1
fi
trap 'exit 130' INT TERM
RANDOM=$seed
folder=$(mktemp -d -t corelog-namespaces-XXXXXX)
trap '[ ! -e "$folder" ] || echo "the files and logs of the brokers stay in $folder" >&2' EXIT

# ip(8) keeps the names of namespaces there.
mount -t tmpfs tmpfs /run
ip link set lo up
ip link add switch type bridge
ip address add 192.0.2.100/24 dev switch
ip link set switch up

brokers=()
for id in 1 2 3; do
    ip netns add "broker$id"
    ip link add "port$id" type veth peer name cable netns "broker$id"
    ip link set "port$id" master switch up
    ip -n "broker$id" address add "192.0.2.$id/24" dev cable
    ip -n "broker$id" link set cable up
    ip -n "broker$id" link set lo up
    ip netns exec "broker$id" nft 'add table ip cuts; add chain ip cuts arriving { type filter hook input priority 0; }'
    ip netns exec "broker$id" "$binaries/corelog-broker" --broker-id "$id" --data-dir "$folder/broker-$id" \
        --cores "$(((id - 1) % $(nproc)))," --listen "192.0.2.$id:9190" --kafka-listen "" \
        --cluster-nodes 1@192.0.2.1:9190,2@192.0.2.2:9190,3@192.0.2.3:9190 \
        --set offsets.topic.num.partitions=6 --set journal.file.bytes=8MiB > "$folder/broker-$id.log" 2>&1 &
    brokers+=($!)
done

# Waits until every broker says that its replicas are in sync.
await_ready() {
    local id deadline=$((SECONDS + 120))
    for id in 1 2 3; do
        until ip netns exec "broker$id" "$BASH" -c 'exec 3<> /dev/tcp/127.0.0.1/9191 &&
            printf "GET /ready HTTP/1.0\r\n\r\n" >&3 && head -1 <&3 | grep -q " 200 "' 2> /dev/null; do
            kill -0 "${brokers[id - 1]}" 2> /dev/null || { echo "broker $id has ended" >&2; exit 1; }
            ((SECONDS < deadline)) || { echo "broker $id does not get ready" >&2; exit 1; }
            sleep 0.2
        done
    done
}

# cut FROM TO VERDICT
cut() {
    ip netns exec "broker$2" nft "add rule ip cuts arriving ip saddr 192.0.2.$1 $3"
    echo "$(date -u +%T.%3N) from $1 to $2: $3" >> "$folder/cuts.log"
}

mend() {
    local id
    for id in 1 2 3; do ip netns exec "broker$id" nft flush chain ip cuts arriving; done
    echo "$(date -u +%T.%3N) mended" >> "$folder/cuts.log"
}

await_ready
"$binaries/corelog-bench" --verify --cluster 3 --brokers 192.0.2.1:9190,192.0.2.2:9190,192.0.2.3:9190 \
    --duration 3600 --rate "${CORELOG_TEST_RATE:-1000}" &
load=$!

verdicts=(drop drop drop "numgen random mod 3 0 drop" "meta l4proto tcp reject with tcp reset")
cuts=0
end=$((SECONDS + seconds))
while ((SECONDS < end)) && kill -0 "$load" 2> /dev/null; do
    sleep $((1 + RANDOM % 4))
    one=$((1 + RANDOM % 3))
    others=($((one % 3 + 1)) $(((one + 1) % 3 + 1)))
    # Isolate the broker from both peers, or from only one.
    ((RANDOM % 2)) || others=("${others[RANDOM % 2]}")
    verdict=${verdicts[RANDOM % ${#verdicts[@]}]}
    direction=$((RANDOM % 3))
    for other in "${others[@]}"; do
        ((direction == 0)) || cut "$one" "$other" "$verdict"
        ((direction == 1)) || cut "$other" "$one" "$verdict"
    done
    sleep "$((RANDOM % 10)).5"
    mend
    cuts=$((cuts + 1))
done

await_ready
kill -USR1 "$load" 2> /dev/null || true
wait "$load"
await_ready
kill -TERM "${brokers[@]}"
for broker in "${brokers[@]}"; do wait "$broker"; done

# The bytes of a replica. Brokers roll segments independently; a clean shutdown truncates the padding.
digest() { cat "$1"/*.log | sha256sum; }
for partition in "$folder"/broker-1/data/corelog-bench-*; do
    name=$(basename "$partition")
    for id in 2 3; do
        if [ "$(digest "$partition")" != "$(digest "$folder/broker-$id/data/$name")" ]; then
            echo "the replicas of $name on brokers 1 and $id differ" >&2
            exit 1
        fi
    done
done
rm -r "$folder"
echo "All replicas are equal after $cuts cuts, seed $seed."
