# Leaves `orders` with only a replica that lacks its last 50 records. The other voters keep running.
lose_the_leader() {
    reset
    start_cluster 4
    corelog topic create orders --replication-factor 2 --config min.insync.replicas=1
    corelog topic reassign orders --partition 0 --replicas 4,3 --watch
    seq 100 | corelog produce orders -q
    stop_broker 3
    seq 50 | corelog produce orders -q
    kill_broker 4
    touch broker-3.log
    corelog-broker --config cluster/cluster.toml --data-dir cluster/broker-3 --broker-id 3 --cores 1 \
        --listen 127.0.0.1:9194 --{kafka,http}-listen=127.0.0.1:0 &> broker-3.log &
    await_ready $! broker-3.log 1
    eventually fails_with 'without a leader' 'corelog cluster health'
}

records_of() { corelog consume "$1" -e --format json | jq -c 'del(.offset, .leader_epoch)' | sort; }

# Deletes `orders` while its records are only in the journals, and leaves them in the file `before`.
delete_a_topic() {
    reset
    start_cluster 3
    corelog topic create orders --partitions 2 --config file.delete.delay.ms=1h --config min.insync.replicas=3
    seq 100 | corelog produce orders -q --partition 0
    seq 101 200 | corelog produce orders -q --partition 1
    corelog topic delete-records orders --before 10
    records_of orders > before
    test "$(wc -l < before)" = 180
    corelog topic delete orders
    eventually test ! -e cluster/broker-2/data/orders-0 -a ! -e cluster/broker-2/data/orders-1
}

has_open_transaction() { corelog transaction list --state ongoing | grep billing-1; }

open_transaction() {
    reset
    start_broker
    corelog topic create orders
    kcat -P -b 127.0.0.1:9092 -t orders -X transactional.id=billing-1 < <(seq 10000 && sleep infinity) &> kcat.log &
    eventually has_open_transaction
}
