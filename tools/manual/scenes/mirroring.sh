start_primary() {
    : > /run/primary.log
    corelog-broker --data-dir primary --listen 127.0.0.1:19190 --kafka-listen 127.0.0.1:19092 \
        --http-listen 127.0.0.1:0 &>> /run/primary.log &
    primary=$!
    await_ready $primary /run/primary.log 1
}

primary_and_standby() {
    start_primary
    corelog -b 127.0.0.1:19190 topic create orders
    seq 100 | corelog -b 127.0.0.1:19190 produce orders -q
    start_broker
}
