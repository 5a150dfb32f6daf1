//! Rejected records on their way to the dead-letter topic.

use corelog_protocol::record::split_batches;

use super::*;

const TARGET: TopicPartition = partition_of(&DEAD_LETTERS, 0);

/// Produces `values`, and rejects all but the first.
async fn reject(broker: &Broker, topic: &str, values: &[&[u8]]) -> Member {
    let settings = [
        ("errors.deadletterqueue.topic.name", topic),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    broker.configure(&settings).await;
    broker.produce_values(FIRST, values).await;
    let mut member = broker.member(&[FIRST]);
    let last = member.fetch(100, SECOND).await[0].1;
    member.accept(0, 0).await.unwrap();
    member
        .acknowledge(1, last, Acknowledgement::REJECT)
        .await
        .unwrap();
    member
}

/// Each dead letter's original offset, and the length of its value.
async fn letters(broker: &Broker) -> Vec<(i64, Option<usize>)> {
    let (partition, epoch) = broker.shards[owner_of(TARGET)]
        .0
        .replicas
        .led(TARGET)
        .unwrap();
    let (log, offsets) = partition.led_log(epoch).unwrap();
    let read = log
        .read(Offset::ZERO, offsets.high_watermark, 1 << 20)
        .await;
    let mut letters = Vec::new();
    for batch in split_batches(&read.unwrap().to_bytes()) {
        for record in batch.unwrap().records(&mut Vec::new(), 0).unwrap() {
            let mut record = record.unwrap();
            let header = record.headers.find(|it| it.key == "__dlq.errors.offset");
            let offset = str::from_utf8(header.unwrap().value.unwrap()).unwrap();
            letters.push((offset.parse().unwrap(), record.value.map(<[u8]>::len)));
        }
    }
    letters
}

#[test]
fn dead_letters_fit_their_topic_and_an_oversized_record_is_not_copied() {
    simulate(async |broker| {
        let values: [&[u8]; _] = [b"a", &[0; 1200], &[0; 1300], &[0; 3000], b"bc"];
        drop(reject(broker, DEAD_LETTERS.name, &values).await);
        broker.wait_for_metric("share_partitions", 0).await;
        assert_eq!(
            letters(broker).await,
            [(1, Some(1200)), (2, Some(1300)), (3, None), (4, Some(2))]
        );
    });
}

#[test]
fn a_dead_letter_waits_for_its_topic_across_a_change_of_leaders() {
    simulate(async |broker| {
        broker.set_led(TARGET, false).await;
        let mut member = reject(broker, DEAD_LETTERS.name, &[b"a", b"b"]).await;
        broker.set_led(FIRST, false).await;
        broker.set_led(FIRST, true).await;
        assert_eq!(member.fetch(1, MINUTE).await, []);
        broker.set_led(TARGET, true).await;
        broker.wait_for_metric("share_dead_letters", 1).await;
        assert_eq!(letters(broker).await, [(1, Some(1))]);
    });
}

#[test]
fn dead_letters_for_an_unusable_topic_are_dropped_and_counted() {
    for topic in ["dlq.missing", JOBS.name] {
        simulate(async |broker| {
            drop(reject(broker, topic, &[b"a", b"b", b"c"]).await);
            broker.wait_for_metric("share_partitions", 0).await;
            assert_eq!(broker.member(&[FIRST]).fetch(10, SECOND).await, []);
            assert_eq!(broker.metric("share_dead_letters_dropped"), 2);
        });
    }
}

#[test]
fn dead_letters_are_appended_when_no_memory_is_free() {
    simulate(async |broker| {
        broker.set_led(TARGET, false).await;
        let _member = reject(broker, DEAD_LETTERS.name, &[b"a", &[0; 1200], &[0; 1300]]).await;
        sleep(SECOND).await;
        let memory = &broker.shards[owner_of(FIRST)].0.share_groups.memory;
        let _taken = memory.take(memory.limit() - memory.used()).unwrap();
        broker.set_led(TARGET, true).await;
        broker.wait_for_metric("share_dead_letters", 2).await;
        assert_eq!(letters(broker).await, [(1, Some(1200)), (2, Some(1300))]);
        let _only = memory.admit_dead_letters(1).unwrap();
        assert!(memory.admit_dead_letters(1).is_err());
    });
}
