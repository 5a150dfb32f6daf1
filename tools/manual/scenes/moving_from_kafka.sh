# A real Kafka, in which the group billing has read 60 of 100 records.
running_kafka() {
    cat > server.properties << END
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:19093
listeners=PLAINTEXT://127.0.0.1:19092,CONTROLLER://127.0.0.1:19093
controller.listener.names=CONTROLLER
log.dirs=/var/lib/kafka/data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
END
    use_java
    java -cp "$CLIENTS/kafka-4/*" kafka.tools.StorageTool format -t AAAAAAAAAAAAAAAAAAAAQg -c server.properties
    java -cp "$CLIENTS/kafka-4/*" kafka.Kafka server.properties &> /run/kafka.log &
    eventually grep -q 'Kafka Server started' /run/kafka.log
    seq 100 | kcat -P -b 127.0.0.1:19092 -t orders
    kcat -b 127.0.0.1:19092 -G billing -X auto.offset.reset=earliest -c 60 orders > /dev/null
}

group_continues() {
    echo 101 | corelog produce orders
    diff <(seq 61 101) <(kcat -b 127.0.0.1:9092 -G billing -e orders)
}
