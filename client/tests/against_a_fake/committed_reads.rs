//! What readers see of a log with committed, aborted and open transactions.

use std::time::Duration;

use corelog_client::{Consumer, Offset, SeekTo, Timestamp};
use corelog_protocol::record::{BatchBuilder, ProducerStamp};
use corelog_protocol::{Compression, ProducerEpoch, ProducerId, Sequence, TransactionOutcome};

use crate::consuming::{partition, reading};
use crate::fake::FakeBroker;
use crate::group_members::POLL_INTERVAL;

/// One step an offset. A letter is a record of that producer's transaction, `-` one without a transaction; `+a` commits
/// and `!a` aborts. The last transaction of `b` is open.
const LOG: &str = "a b - a !a a b +b +a c a !c - c +c !a b -";
const COMMITTED: [i64; 6] = [1, 2, 5, 6, 12, 13];
const ALL: [i64; 12] = [0, 1, 2, 3, 5, 6, 9, 10, 12, 13, 16, 17];
const STABLE_END: i64 = 16;

async fn broker() -> FakeBroker {
    let broker = FakeBroker::start(&[("orders", 1)]).await;
    broker.change(|state| {
        let log = &mut state.topics.get_mut("orders").unwrap().partitions[0];
        let mut sequences = [0; 256];
        for step in LOG.split(' ') {
            let letter = *step.as_bytes().last().unwrap();
            let id = ProducerId::new(letter.into());
            match step.as_bytes()[0] {
                b'+' => log.end_transaction(id, TransactionOutcome::Commit),
                b'!' => log.end_transaction(id, TransactionOutcome::Abort),
                _ => {
                    let mut batch = BatchBuilder::new(Compression::None, 0);
                    // Two batches fill the smallest answer.
                    batch
                        .append(Timestamp::new(1), None, Some(&[letter; 400]), &[])
                        .unwrap();
                    let stamp = (letter != b'-').then_some(ProducerStamp {
                        id,
                        epoch: ProducerEpoch::ZERO,
                        base_sequence: Sequence::new(sequences[usize::from(letter)]),
                        transactional: true,
                    });
                    sequences[usize::from(letter)] += 1;
                    log.append(&batch.finish(stamp)).unwrap();
                }
            }
        }
    });
    broker
}

/// The offsets of the records from `from` on, polled until the position is `end`.
async fn read(consumer: &mut Consumer, from: i64, end: i64, as_batches: bool) -> Vec<i64> {
    consumer
        .seek(&partition(0), SeekTo::Offset(Offset::new(from)))
        .await
        .unwrap();
    let mut read = Vec::new();
    while consumer.position(&partition(0)).unwrap() < Some(Offset::new(end)) {
        if as_batches {
            let batches = consumer.poll_batches(POLL_INTERVAL, 1).await.unwrap();
            read.extend(batches.iter().map(|it| it.view().base_offset().get()));
        } else {
            let records = consumer.poll(POLL_INTERVAL).await.unwrap();
            read.extend(records.iter().map(|it| it.offset.get()));
        }
    }
    read
}

#[tokio::test]
async fn from_every_offset_and_in_responses_of_every_size_a_reader_sees_what_its_level_allows() {
    let broker = broker().await;
    let levels = [
        ("read_committed", &COMMITTED[..], STABLE_END),
        ("read_uncommitted", &ALL[..], 18),
    ];
    for (level, visible, end) in levels {
        for (mode, bytes, records, as_batches) in [
            ("subscribe", 1 << 20, 500, false),
            ("subscribe", 1024, 1, false),
            ("subscribe", 1 << 20, 1, true),
            ("fetch", 1 << 20, 1, false),
            ("fetch", 1024, 500, true),
        ] {
            let config = (broker.config().set("isolation.level", level))
                .set("fetch.mode", mode)
                .set("max.partition.fetch.bytes", bytes)
                .set("max.poll.records", records);
            let mut consumer = reading(&config, &[0]).await;
            for from in 0..end {
                let expected: Vec<i64> = visible.iter().copied().filter(|it| *it >= from).collect();
                let read = read(&mut consumer, from, end, as_batches).await;
                assert_eq!(read, expected, "from {from} with {config:?}");
            }
        }
    }
}

#[tokio::test]
async fn the_poll_that_returns_the_last_record_moves_past_the_markers_behind_it() {
    let broker = broker().await;
    let config = broker.config().set("isolation.level", "read_committed");
    let mut consumer = reading(&config.set("max.poll.records", 1), &[0]).await;
    assert_eq!(read(&mut consumer, 13, 14, false).await, [13]);
    assert_eq!(
        consumer.position(&partition(0)).unwrap(),
        Some(Offset::new(STABLE_END))
    );
}

#[tokio::test]
async fn a_poll_accepts_the_longest_timeout() {
    let broker = broker().await;
    let config = broker.config().set("auto.offset.reset", "earliest");
    let mut consumer = reading(&config, &[0]).await;
    let records = consumer.poll(Duration::MAX).await.unwrap();
    assert_eq!(records.first().unwrap().offset, Offset::ZERO);
}
