//! Individual scenarios of compacting transactions.

use std::path::PathBuf;

use super::*;
use crate::partition::first_dirty;
use crate::testing::rig::start;

const ONE: ProducerId = ProducerId::new(1);

/// Runs a scenario on one compacted log. Returns the remaining transaction index files.
fn with_log(scenario: impl AsyncFnOnce(&Rig, Writer<'_>)) -> Vec<PathBuf> {
    let mut simulator = Simulator::new(1);
    let disk = storage(&simulator);
    simulator.run(async {
        let rig = start(disk, small_options(), &[config()]).await;
        let history = RefCell::default();
        scenario(&rig, Writer(&rig.logs[&0], &history)).await;
        check_log(&rig.logs[&0], &history).await.unwrap();
        rig.shard.close().await.unwrap();
    });
    let files = simulator.disk().files().into_iter().map(|(path, _)| path);
    let is_list = |path: &PathBuf| path.extension().is_some_and(|it| it == "txnindex");
    files.filter(is_list).collect()
}

/// The offsets of all records and markers.
async fn offsets(log: &PartitionLog) -> Vec<usize> {
    let bytes = bytes_of(log).await;
    let records = split_batches(&bytes).flat_map(|batch| records_of(&batch.unwrap()));
    records.map(|(place, _)| place).collect()
}

#[test]
fn an_open_transaction_holds_compaction_back_and_its_marker_in_the_active_segment_counts() {
    let lists = with_log(async |rig, writer| {
        writer.records(None, value_of("a", Some("1"))).await;
        writer.records(Some(ONE), value_of("a", Some("2"))).await;
        writer.close_segment(rig).await;
        assert!(!compact_once(rig).await, "nobody knows the outcome yet");
        writer.end(ONE, Abort).await;
        synced(writer.0).await;
        assert!(compact_once(rig).await);
        assert_eq!(offsets(writer.0).await, [0, 2]);
    });
    assert_eq!(lists.len(), 1, "the active segment's");
}

#[test]
fn segments_with_txn_indexes_become_one_without_a_txn_index() {
    let lists = with_log(async |rig, writer| {
        for key in ["a", "b", "c"] {
            writer.records(None, value_of(key, Some("1"))).await;
            writer.records(Some(ONE), value_of(key, None)).await;
            writer.end(ONE, Abort).await;
            writer.close_segment(rig).await;
        }
        assert_eq!(writer.0.state().transactions().lists().len(), 3);
        settle(rig, writer.1).await;
        assert_eq!(offsets(writer.0).await, [0, 3, 6, 10]);
        assert_eq!(writer.0.segments().len(), 2, "with the active one");
    });
    assert_eq!(lists, Vec::<PathBuf>::new());
}

/// A broker that did not know outcomes left transactions as they were, and called the log clean.
/// The tombstone must not go while the value that it deletes is still there.
#[test]
fn transactions_that_an_earlier_compaction_left_out_are_compacted_with_the_rest() {
    with_log(async |rig, writer| {
        writer.records(Some(ONE), value_of("a", Some("1"))).await;
        writer.end(ONE, Commit).await;
        writer.records(None, value_of("a", None)).await;
        writer.close_segment(rig).await;
        let (log, storage) = (writer.0, &rig.shard.resources().storage);
        let clean = log.log_end_offset();
        let written = first_dirty::write(storage, log.dir(), clean, false).await;
        written.unwrap();
        log.compaction.set_first_dirty(clean);
        for _ in 0..2 {
            settle(rig, writer.1).await;
        }
        // The marker stays with the header that begins the epoch.
        assert_eq!(offsets(log).await, [1, 6]);
        assert!(!first_dirty::leaves_transactions_out(storage, log.dir()).await);
    });
}

#[test]
fn a_log_that_cannot_tell_what_was_aborted_is_not_compacted() {
    let mut simulator = Simulator::new(1);
    let (disk, files) = (storage(&simulator), simulator.disk());
    simulator.run(async {
        let rig = start(disk.clone(), small_options(), &[config()]).await;
        let history = RefCell::default();
        let writer = Writer(&rig.logs[&0], &history);
        writer.records(None, value_of("a", Some("1"))).await;
        writer.records(Some(ONE), value_of("a", Some("2"))).await;
        writer.close_segment(&rig).await;
        writer.end(ONE, Abort).await;
        let of_marker = writer.0.active_segment().path().to_owned();
        writer.close_segment(&rig).await;
        rig.shard.close().await.unwrap();
        let mut marker = files.contents(&of_marker).unwrap();
        *marker.last_mut().unwrap() ^= 1;
        files.put(&of_marker, &marker).unwrap();
        files
            .put(&of_marker.with_extension("txnindex"), b"damaged")
            .unwrap();

        let rig = start(disk, small_options(), &[config()]).await;
        let log = &rig.logs[&0];
        assert!(!compact_once(&rig).await, "it waits for its repair");
        assert!(log.is_corrupt());
        assert_eq!(rig.shard.stats().uncleanable_partitions, 1);
        let first = log.read(Offset::ZERO, offset(1), 1).await.unwrap();
        assert_eq!(first.next_offset, offset(1), "the committed value is there");
    });
}
