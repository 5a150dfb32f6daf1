//! The broker is killed in the middle of a transaction, and comes back with one core in place of
//! two.

use corelog_protocol::ErrorCode;
use tempfile::TempDir;

use super::producer::{Producer, V1, V2};
use super::reader::Reader;
use super::{PARTITIONS, crash, start};

/// A broker that forgot the open transaction would show its records and offsets, or never let its
/// producer end it.
#[test]
fn a_producer_goes_on_in_the_same_transaction() {
    for versions in [V1, V2] {
        let dir = TempDir::new().unwrap();
        let broker = start(dir.path());
        let mut producer = Producer::new(&broker, "writer", versions);
        producer.write(0, "aborted");
        producer.abort();
        let batch = producer.batch(0, "before");
        producer.write(0, "before");
        producer.write_offset(5);
        let broker = crash(broker, dir.path());
        let mut reader = Reader::new(&broker);
        let read = reader.committed(0);
        assert_eq!((read.last_stable_offset, read.values.len()), (2, 0));
        let pending = reader.offset_in(9, true, false);
        assert_eq!(pending, (ErrorCode::UnstableOffsetCommit, -1));
        let mut producer = producer.reconnected(&broker);
        assert_eq!(
            producer.send(-1, 0, &batch),
            (ErrorCode::None, 2),
            "a repetition"
        );
        producer.write(0, "after");
        producer.write(1, "after");
        producer.commit();
        assert_eq!(reader.settled(0), ["before", "after"]);
        assert_eq!(reader.settled(1), ["after"]);
        assert_eq!(reader.settled_offset(), 5);
    }
}

/// EndTxn responds before the markers are written. Startup must write them, or the transaction is
/// torn.
#[test]
fn an_end_that_was_acknowledged_holds_and_is_acknowledged_again() {
    for (versions, committed) in [(V1, true), (V2, true), (V2, false)] {
        let dir = TempDir::new().unwrap();
        let broker = start(dir.path());
        let mut producer = Producer::new(&broker, "writer", versions);
        for partition in 0..PARTITIONS {
            producer.write(partition, "value");
        }
        producer.write_offset(5);
        let epoch = producer.epoch;
        assert_eq!(producer.end(committed), ErrorCode::None);
        let broker = crash(broker, dir.path());
        let mut reader = Reader::new(&broker);
        for partition in 0..PARTITIONS {
            assert_eq!(reader.settled(partition).len(), usize::from(committed));
            assert_eq!(reader.committed(partition).high_watermark, 2, "one marker");
        }
        assert_eq!(reader.settled_offset(), if committed { 5 } else { -1 });
        let mut unanswered = producer.reconnected(&broker);
        unanswered.epoch = epoch;
        assert_eq!(unanswered.end(committed), ErrorCode::None);
        assert_eq!(unanswered.epoch, producer.epoch);
    }
}

/// A broker that forgot an epoch would let a zombie write again.
#[test]
fn a_zombie_stays_fenced() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut zombie = Producer::new(&broker, "writer", V1);
    zombie.write(0, "zombie");
    let owner = Producer::new(&broker, "writer", V1);
    let broker = crash(broker, dir.path());
    let mut zombie = zombie.reconnected(&broker);
    assert_eq!(zombie.produce(0, "zombie"), ErrorCode::InvalidProducerEpoch);
    assert_eq!(zombie.end(true), ErrorCode::ProducerFenced);
    let mut owner = owner.reconnected(&broker);
    owner.write(0, "owner");
    owner.commit();
    assert_eq!(Reader::new(&broker).settled(0), ["owner"]);
}

#[test]
fn the_longest_transactional_id_is_loaded() {
    let dir = TempDir::new().unwrap();
    let broker = start(dir.path());
    let mut producer = Producer::new(&broker, "x".repeat(4096).leak(), V2);
    producer.write(0, "before");
    let broker = crash(broker, dir.path());
    producer.reconnected(&broker).commit();
    assert_eq!(Reader::new(&broker).settled(0), ["before"]);
}
