# Segments have Kafka's format, so a broker's own segment stands for one that Kafka wrote.
stopped_kafka() {
    start_broker
    corelog topic create orders
    seq 100 | corelog produce orders -q
    systemctl stop corelog
    install -D -t /var/lib/kafka/data/orders-0 /var/lib/corelog/data/orders-0/*.log
    reset
}
