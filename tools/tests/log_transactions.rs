//! `corelog log` on transactional logs: it dumps markers and transaction indexes, checks the
//! indexes against batches and checkpoint, and never repairs an aborted record into a committed
//! one.

use std::fs;
use std::path::{Path, PathBuf};

use corelog_log::inspect::Aborted;
use corelog_protocol::TransactionOutcome::{self, Abort, Commit};
use corelog_protocol::record::{
    EndMarker, coordinator_batch, empty_batch, patch_base_offset, split_batches,
};
use corelog_protocol::{Compression, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use serde_json::{Value, json};

use crate::log_directory::{
    assert_damage, batch, flip, log, positions, segment, verify, write_segment,
};

const LIST: &str = "00000000000000000004.txnindex";

/// One record in a producer's transaction.
fn record(offset: i64, producer: i64) -> Vec<u8> {
    let plain = batch(offset, 1, 1, Compression::None);
    coordinator_batch(&plain, ProducerId::new(producer), ProducerEpoch::ZERO).to_vec()
}

fn marker(offset: i64, producer: i64, outcome: TransactionOutcome) -> Vec<u8> {
    let marker = EndMarker {
        producer_id: ProducerId::new(producer),
        producer_epoch: ProducerEpoch::ZERO,
        outcome,
        coordinator_epoch: 9,
    };
    let mut bytes = marker.batch(Timestamp::new(1_700_000_000_000)).to_vec();
    patch_base_offset(&mut bytes, Offset::new(offset), LeaderEpoch::new(1));
    bytes
}

/// Producer, first offset, marker and last stable offset of each entry.
fn list(entries: &[[i64; 4]]) -> Vec<u8> {
    let entries = entries.iter().map(|&[id, first, last, stable]| Aborted {
        producer_id: ProducerId::new(id),
        first_offset: Offset::new(first),
        last_offset: Offset::new(last),
        last_stable_offset: Offset::new(stable),
    });
    entries.flat_map(|entry| entry.encode()).collect()
}

const RIGHT: [[i64; 4]; 2] = [[7, 2, 5, 3], [8, 3, 7, 6]];

/// Producer 7 commits, aborts and commits; producer 8 aborts meanwhile. Both aborted transactions
/// begin in the first segment and end in the second.
fn transactional_log() -> (tempfile::TempDir, PathBuf) {
    let root = tempfile::tempdir().unwrap();
    let partition = root.path().join("orders-0");
    fs::create_dir(&partition).unwrap();
    let first = [
        record(0, 7),
        marker(1, 7, Commit),
        record(2, 7),
        record(3, 8),
    ];
    write_segment(&partition, 0, &first.concat());
    let second = [
        record(4, 7),
        marker(5, 7, Abort),
        record(6, 7),
        marker(7, 8, Abort),
    ];
    write_segment(&partition, 4, &second.concat());
    write_segment(&partition, 8, &marker(8, 7, Commit));
    fs::write(partition.join(LIST), list(&RIGHT)).unwrap();
    (root, partition)
}

/// Repairs the directory, checks that it is intact, and returns the repair's output.
#[track_caller]
fn repair_and_verify(root: &Path) -> String {
    let output = log(&["repair", "--apply"], root);
    let message = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(0), "{message}");
    let (code, report) = verify(root);
    assert_eq!(code, 0, "{report:#}");
    assert_eq!(log(&["repair"], root).status.code(), Some(0), "it is done");
    message
}

fn quarantined(root: &Path, name: &str) -> Option<Vec<u8>> {
    let mut directories = fs::read_dir(root.join("quarantine")).ok()?;
    directories.find_map(|folder| fs::read(folder.unwrap().path().join(name)).ok())
}

/// Offset, producer and outcome of the markers of a segment.
fn markers(path: &Path) -> Vec<(i64, i64, TransactionOutcome)> {
    let bytes = fs::read(path).unwrap();
    let markers = split_batches(&bytes).map(Result::unwrap).filter_map(|it| {
        let marker = EndMarker::of(&it)?;
        Some((
            it.base_offset().get(),
            marker.producer_id.get(),
            marker.outcome,
        ))
    });
    markers.collect()
}

#[test]
fn markers_and_lists_are_shown() {
    let (_root, partition) = transactional_log();
    let output = log(&["dump", "--format", "json"], &partition);
    assert_eq!(output.status.code(), Some(0));
    let text = String::from_utf8(output.stdout).unwrap();
    let lines = text.lines().map(|it| serde_json::from_str(it).unwrap());
    let lines: Vec<Value> = lines.collect();
    let at = |offset: i64| lines.iter().find(|it| it["base_offset"] == offset).unwrap();
    assert_eq!(
        at(5)["marker"],
        json!({"outcome": "abort", "coordinator_epoch": 9})
    );
    assert_eq!(at(8)["marker"]["outcome"], "commit");
    assert_eq!(at(6)["marker"], Value::Null);
    let entries = lines
        .iter()
        .filter(|it| it["kind"] == "aborted_transaction");
    let fields = [
        "producer_id",
        "first_offset",
        "last_offset",
        "last_stable_offset",
    ];
    let entries = entries.map(|it| fields.map(|field| it[field].as_i64().unwrap()));
    assert_eq!(entries.collect::<Vec<_>>(), RIGHT);

    let text = String::from_utf8(log(&["dump"], &partition).stdout).unwrap();
    assert!(
        text.contains("endTxnMarker: ABORT coordinatorEpoch: 9"),
        "{text}"
    );
    let entry = "producerId: 8 firstOffset: 3 lastOffset: 7 lastStableOffset: 6";
    assert!(text.contains(entry), "{text}");
    flip(&partition.join(LIST), 1, 0);
    assert_eq!(log(&["dump"], &partition.join(LIST)).status.code(), Some(1));
}

#[test]
fn a_list_that_is_right_passes_alone_and_with_its_log() {
    let (root, partition) = transactional_log();
    for path in [root.path(), &segment(&partition, 4), &partition.join(LIST)] {
        let (code, report) = verify(path);
        assert_eq!((code, &report["findings"]), (0, &json!([])), "{report:#}");
    }
    assert_eq!(
        repair_and_verify(root.path()).trim(),
        "Nothing is to be mended."
    );
}

#[test]
fn a_list_that_would_mislead_a_consumer_is_damage_and_is_written_anew() {
    let [seven, eight] = RIGHT;
    let torn = list(&RIGHT)[..60].to_vec();
    for (wrong, what) in [
        (
            list(&[eight]),
            "lacks the transaction of producer 7 from offset 2 to 5",
        ),
        (list(&[[7, 4, 5, 3], eight]), "whose records begin at 2"),
        (list(&[[7, 0, 5, 3], eight]), "across the marker at 1"),
        (list(&[[7, 2, 5, 6], eight]), "calls offset 6 stable"),
        (list(&[seven, [7, 6, 6, 3], eight]), "no marker aborts it"),
        (list(&[seven, eight, [7, 6, 8, 9]]), "no marker aborts it"),
        (list(&[eight, seven]), "entry 1 is damaged, or out of order"),
        (torn, "its last 26 bytes"),
    ] {
        let (root, partition) = transactional_log();
        fs::write(partition.join(LIST), &wrong).unwrap();
        assert_damage(&partition, LIST, what);
        assert_eq!(log(&["repair"], root.path()).status.code(), Some(1));
        assert_eq!(fs::read(partition.join(LIST)).unwrap(), wrong, "no --apply");
        assert!(repair_and_verify(root.path()).contains(what));
        assert_eq!(
            fs::read(partition.join(LIST)).unwrap(),
            list(&RIGHT),
            "{what}"
        );
        assert_eq!(quarantined(root.path(), LIST), Some(wrong));
    }
}

#[test]
fn a_missing_list_is_written_and_one_that_hides_a_committed_transaction_is_taken_out() {
    let (root, partition) = transactional_log();
    let last = "00000000000000000008.txnindex";
    fs::remove_file(partition.join(LIST)).unwrap();
    fs::write(partition.join(last), list(&[[7, 6, 8, 9]])).unwrap();
    assert_damage(&partition, LIST, "it lacks");
    assert_damage(&partition, last, "no marker aborts it");
    repair_and_verify(root.path());
    assert_eq!(fs::read(partition.join(LIST)).unwrap(), list(&RIGHT));
    assert!(!partition.join(last).exists());
    assert!(quarantined(root.path(), last).is_some());
}

#[test]
fn what_compaction_leaves_of_aborted_transactions_needs_no_list_and_may_have_one() {
    let (root, partition) = transactional_log();
    let mut header = Vec::new();
    empty_batch(
        &split_batches(&record(3, 8)).next().unwrap().unwrap(),
        &mut header,
    );
    write_segment(
        &partition,
        0,
        &[record(0, 7), marker(1, 7, Commit), header].concat(),
    );
    let second = [marker(5, 7, Abort), record(6, 7), marker(7, 8, Abort)];
    write_segment(&partition, 4, &second.concat());
    assert_eq!(
        repair_and_verify(root.path()).trim(),
        "Nothing is to be mended."
    );
    fs::remove_file(partition.join(LIST)).unwrap();
    assert_eq!(
        repair_and_verify(root.path()).trim(),
        "Nothing is to be mended."
    );
}

/// Without its marker, the aborted transaction of producer 7 would be committed with the next one.
#[test]
fn an_abort_marker_that_is_lost_is_written_again() {
    // In the middle of its segment, and at its end.
    for number in [1, 3] {
        let (root, partition) = transactional_log();
        let path = segment(&partition, 4);
        flip(&path, positions(&path)[number] + 70, 0);
        let message = repair_and_verify(root.path());
        assert!(
            message.contains("write the abort markers among them again"),
            "{message}"
        );
        assert_eq!(markers(&path), [(5, 7, Abort), (7, 8, Abort)]);
        assert_eq!(fs::read(partition.join(LIST)).unwrap(), list(&RIGHT));
        assert_eq!(quarantined(root.path(), LIST), Some(list(&RIGHT)));
    }
}

#[test]
fn of_a_segment_that_is_lost_the_abort_markers_stay() {
    let (root, partition) = transactional_log();
    let path = segment(&partition, 4);
    fs::write(&path, vec![0xee; 400]).unwrap();
    repair_and_verify(root.path());
    assert_eq!(markers(&path), [(5, 7, Abort), (7, 8, Abort)]);
    assert_eq!(verify(root.path()).1["batches"], 7);
}

#[test]
fn the_transactions_whose_markers_are_lost_with_their_list_are_named() {
    let named = "transactions of producer 7 from offset 2, of producer 8 from offset 3 to end with";
    for has_list in [true, false] {
        let (root, partition) = transactional_log();
        fs::write(segment(&partition, 4), vec![0xee; 400]).unwrap();
        if !has_list {
            fs::remove_file(partition.join(LIST)).unwrap();
        }
        let plan = String::from_utf8(log(&["repair"], root.path()).stdout).unwrap();
        assert_eq!(plan.contains(named), !has_list, "{plan}");
        let done = repair_and_verify(root.path());
        assert_eq!(done.contains(named), !has_list, "{done}");
    }
}

#[test]
fn a_torn_end_takes_the_entry_of_its_marker_along() {
    let (root, partition) = transactional_log();
    for extension in ["log", "index", "timeindex"] {
        fs::remove_file(segment(&partition, 8).with_extension(extension)).unwrap();
    }
    let path = segment(&partition, 4);
    let bytes = fs::read(&path).unwrap();
    fs::write(&path, &bytes[..bytes.len() - 9]).unwrap();
    repair_and_verify(root.path());
    assert_eq!(markers(&path), [(5, 7, Abort)]);
    assert_eq!(fs::read(partition.join(LIST)).unwrap(), list(&RIGHT[..1]));
    assert_eq!(quarantined(root.path(), LIST), Some(list(&RIGHT)));
}
