//! `corelog log repair` on corrupt directories: its output and its changes, which must lose no
//! byte.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use corelog_log::inspect::{BLOCK, GROUP_HEADER_BYTES, JournalGroup};
use corelog_protocol::Compression;
use corelog_protocol::record::split_batches;

use crate::harness::{Running, TestBroker, corelog};
use crate::log_directory;
use crate::log_directory::{
    batch, batches, flip, positions, segment, verify, write_partition, write_segment,
};

/// A directory as Kafka has it: one partition, no journal.
fn foreign() -> (tempfile::TempDir, PathBuf) {
    let root = tempfile::tempdir().unwrap();
    let partition = root.path().join("events-0");
    write_partition(&partition);
    (root, partition)
}

fn repair(path: &Path, options: &[&str]) -> (i32, String) {
    let output: Output = Command::new(env!("CARGO_BIN_EXE_corelog"))
        .args(["log", "repair"])
        .arg(path)
        .args(options)
        .output()
        .unwrap();
    let message = [output.stdout, output.stderr].concat();
    (
        output.status.code().unwrap(),
        String::from_utf8(message).unwrap(),
    )
}

fn files_below(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    let mut directories = vec![dir.to_owned()];
    while let Some(dir) = directories.pop() {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                directories.push(path);
            } else {
                files.insert(path.clone(), fs::read(path).unwrap());
            }
        }
    }
    files
}

/// Files that the repair took out of service, by name.
fn quarantined(root: &Path) -> BTreeMap<String, Vec<u8>> {
    let files = files_below(&root.join("quarantine")).into_iter();
    files
        .map(|(path, bytes)| {
            let name = path.file_name().unwrap().to_str().unwrap().to_owned();
            (name, bytes)
        })
        .collect()
}

/// Asserts that a dry run changes nothing, the repair fixes everything, and a second repair is a
/// no-op.
#[track_caller]
fn assert_repairs(root: &Path, what: &str) {
    let before = files_below(root);
    let (code, message) = repair(root, &[]);
    assert_eq!(code, 1, "{message}");
    assert!(
        message.contains("would") && message.contains(what),
        "{message}"
    );
    assert!(files_below(root) == before, "files changed without --apply");
    let (code, message) = repair(root, &["--apply"]);
    assert_eq!(code, 0, "{message}");
    assert!(message.contains("done"), "{message}");
    let (code, report) = verify(root);
    assert_eq!(code, 0, "{report:#}");
    assert_eq!(repair(root, &["--apply"]).0, 0);
}

#[test]
fn a_directory_that_is_well_is_left_alone() {
    let (root, _) = foreign();
    let before = files_below(root.path());
    let (code, message) = repair(root.path(), &["--apply"]);
    assert_eq!((code, message.trim()), (0, "Nothing is to be mended."));
    assert!(files_below(root.path()) == before);
}

#[test]
fn a_torn_end_is_cut_and_kept() {
    let (root, partition) = foreign();
    let path = segment(&partition, 2000);
    let whole = fs::read(&path).unwrap();
    let tear = &batch(3000, 10, 4, Compression::None)[..77];
    fs::write(&path, [&whole, tear].concat()).unwrap();
    assert_repairs(root.path(), "cut its last 77 bytes");
    assert_eq!(fs::read(&path).unwrap(), whole);
    let kept = quarantined(root.path());
    let name = format!("00000000000000002000.log.from-byte-{}", whole.len());
    assert_eq!(kept[&name], tear);
}

#[test]
fn a_damaged_batch_leaves_the_service_and_the_others_stay() {
    let (root, partition) = foreign();
    let path = segment(&partition, 1000);
    let first = batch(1000, 10, 1, Compression::None).len();
    flip(&path, first + 90, 5);
    let damaged = fs::read(&path).unwrap();
    let checksums = path.with_extension("checksums");
    fs::write(&checksums, "of the bytes as they were").unwrap();
    assert_repairs(root.path(), "keep all of it but");
    let (_, report) = verify(root.path());
    assert_eq!(report["records"], 2990);
    assert_eq!(report["gaps"], 1, "the ten records of the batch");
    assert!(!checksums.exists(), "it speaks of other bytes");
    assert_eq!(
        quarantined(root.path())["00000000000000001000.log"],
        damaged
    );
}

#[test]
fn segments_that_overlap_leave_the_service() {
    let (root, partition) = foreign();
    write_segment(&partition, 1500, &batches(1500, 1600, 1));
    let (code, message) = repair(root.path(), &["--apply"]);
    assert_eq!(code, 0, "{message}");
    let (code, report) = verify(root.path());
    assert_eq!((code, &report["records"]), (1, &3000.into()), "{report:#}");
}

/// The records that are served, in order.
fn records(partition: &Path) -> Vec<i64> {
    let mut paths: Vec<_> = fs::read_dir(partition)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|it| it == "log"))
        .collect();
    paths.sort();
    let mut offsets = Vec::new();
    for path in paths {
        let bytes = fs::read(path).unwrap();
        for batch in split_batches(&bytes) {
            let batch = batch.unwrap();
            batch.verify_crc().unwrap();
            offsets.extend(batch.base_offset().get()..batch.next_offset().get());
        }
    }
    offsets
}

/// The CRC covers neither base offset nor leader epoch. A flipped bit in one must not make the
/// repair drop all later batches.
#[test]
fn a_turned_bit_in_a_header_is_turned_back() {
    let (root, partition) = foreign();
    let path = segment(&partition, 1000);
    let at = positions(&path)[50];
    let whole = fs::read(&path).unwrap();
    let all: Vec<i64> = (0..3000).collect();
    // Bits 63, 62, 40, 10 and 0 of the base offset, and bits 31, 20 and 0 of the epoch.
    let base_offset = [(0, 7), (0, 6), (2, 0), (6, 2), (7, 0)];
    let leader_epoch = [(12, 7), (13, 4), (15, 0)];
    for (byte, bit) in base_offset.into_iter().chain(leader_epoch) {
        flip(&path, at + byte, bit);
        let damaged = fs::read(&path).unwrap();
        let (_, report) = verify(root.path());
        let reported = log_directory::damages(&report);
        let reported: Vec<_> = reported
            .iter()
            .filter(|it| it.0.ends_with(".log"))
            .collect();
        assert_eq!(
            reported.len(),
            1,
            "one wrong header is told once: {reported:#?}"
        );
        let field = match byte < 8 {
            true => "base offset",
            false => "leader epoch",
        };
        let what = format!("the batch at byte {at} has {field}");
        assert_repairs(root.path(), &what);
        assert_eq!(fs::read(&path).unwrap(), whole, "byte {byte}, bit {bit}");
        assert_eq!(records(&partition), all);
        let kept = quarantined(root.path());
        assert_eq!(kept["00000000000000001000.log"], damaged);
        fs::remove_dir_all(root.path().join("quarantine")).unwrap();
    }
}

#[test]
fn a_batch_with_the_offsets_of_another_place_leaves_alone() {
    for claimed in [700_005, 1 << 40 | 5_i64, 17, -9, i64::MAX - 3] {
        let (root, partition) = foreign();
        let path = segment(&partition, 1000);
        let at = positions(&path)[50];
        let mut bytes = fs::read(&path).unwrap();
        bytes[at..at + 8].copy_from_slice(&claimed.to_be_bytes());
        fs::write(&path, bytes).unwrap();
        assert_repairs(root.path(), "keep all of it but");
        let expected: Vec<i64> = (0..1500).chain(1510..3000).collect();
        assert_eq!(records(&partition), expected, "{claimed}");
    }
}

/// A wrong base offset in the last batch of a segment contradicts only the next segment.
#[test]
fn a_turned_bit_at_the_end_of_a_segment_leaves_the_next_segment_alone() {
    let (root, partition) = foreign();
    let path = segment(&partition, 1000);
    let whole = fs::read(&path).unwrap();
    flip(&path, *positions(&path).last().unwrap() + 5, 6);
    assert_repairs(
        root.path(),
        "has base offset 4196294 where those before and behind",
    );
    assert_eq!(fs::read(&path).unwrap(), whole);
}

/// The CRC does not cover the length either, so a batch can appear to contain its successors.
#[test]
fn a_length_that_swallows_other_batches_takes_none_of_them_along() {
    let (root, partition) = foreign();
    let path = segment(&partition, 1000);
    let positions = positions(&path);
    let length = positions[51] - positions[50] - 12;
    let mut bytes = fs::read(&path).unwrap();
    // A bit more, and it still ends inside the file.
    let swallowing = u32::try_from(length).unwrap() | 1 << 12;
    let at = positions[50] + 8;
    bytes[at..at + 4].copy_from_slice(&swallowing.to_be_bytes());
    assert!(positions[50] + (swallowing as usize) < bytes.len());
    fs::write(&path, bytes).unwrap();
    assert_repairs(root.path(), "keep all of it but");
    let expected: Vec<i64> = (0..1500).chain(1510..3000).collect();
    assert_eq!(records(&partition), expected);
}

/// The checksums that our broker puts beside a closed segment: one piece, of the first 21 bytes of
/// all batches.
fn write_checksums(path: &Path, base: i64) {
    let bytes = fs::read(path).unwrap();
    let crc = positions(path)
        .into_iter()
        .fold(0, |crc, at| crc32c::crc32c_append(crc, &bytes[at..at + 21]));
    let mut covered = base.to_le_bytes().to_vec();
    covered.extend(
        [0, 1, u32::try_from(bytes.len()).unwrap(), crc]
            .map(u32::to_le_bytes)
            .concat(),
    );
    let mut file = b"CLSC\x01\0\0\0".to_vec();
    file.extend(crc32c::crc32c(&covered).to_le_bytes());
    file.extend(covered);
    fs::write(path.with_extension("checksums"), file).unwrap();
}

#[test]
fn a_header_that_is_not_what_was_written_and_may_be_right_is_left() {
    let (root, partition) = foreign();
    let path = segment(&partition, 2000);
    write_checksums(&path, 2000);
    assert_eq!(verify(root.path()).0, 0);
    // The last batch has epoch 5 instead of 4: nothing behind it says otherwise.
    flip(&path, *positions(&path).last().unwrap() + 15, 0);
    log_directory::assert_damage(
        root.path(),
        "00000000000000002000.log",
        "is not what was written",
    );
    let before = files_below(root.path());
    let (code, message) = repair(root.path(), &["--apply"]);
    assert_eq!(code, 1);
    assert!(message.contains("nothing tells which"), "{message}");
    assert!(files_below(root.path()) == before, "{message}");
}

#[test]
fn checksums_that_are_damaged_leave() {
    let (root, partition) = foreign();
    let path = segment(&partition, 1000);
    write_checksums(&path, 1000);
    let checksums = path.with_extension("checksums");
    flip(&checksums, 30, 2);
    let damaged = fs::read(&checksums).unwrap();
    assert_repairs(root.path(), "its checksum is wrong");
    assert!(!checksums.exists());
    let kept = quarantined(root.path());
    assert_eq!(kept["00000000000000001000.checksums"], damaged);
}

/// Writes a compaction swap file that replaces the first two segments.
fn write_swap(partition: &Path) -> PathBuf {
    let path = partition.join("00000000000000000000.log.swap");
    let mut bytes = batches(0, 300, 1);
    bytes.extend(batches(1700, 2000, 1));
    fs::write(&path, bytes).unwrap();
    path
}

fn remove_segment(partition: &Path, base: i64) {
    let path = segment(partition, base);
    for extension in ["log", "index", "timeindex"] {
        fs::remove_file(path.with_extension(extension)).unwrap();
    }
}

#[test]
fn a_swap_that_is_whole_is_left_to_the_next_start() {
    let (root, partition) = foreign();
    let swap = write_swap(&partition);
    remove_segment(&partition, 1000);
    let (code, report) = verify(root.path());
    assert_eq!((code, &report["notes"]), (0, &1.into()), "{report:#}");
    assert_eq!(report["records"], 1600, "the swap's, not the source's");
    let (code, message) = repair(root.path(), &["--apply"]);
    assert_eq!((code, message.trim()), (0, "Nothing is to be mended."));
    assert!(swap.exists());
}

#[test]
fn a_damaged_swap_whose_sources_are_there_leaves() {
    // Damage in its middle, and at its end.
    for from_end in [5000, 30] {
        let (root, partition) = foreign();
        let swap = write_swap(&partition);
        let length = fs::metadata(&swap).unwrap().len();
        flip(&swap, usize::try_from(length).unwrap() - from_end, 3);
        let damaged = fs::read(&swap).unwrap();
        log_directory::assert_damage(
            root.path(),
            "00000000000000000000.log.swap",
            "they are all there",
        );
        assert_repairs(root.path(), "the segments it was to replace are all there");
        assert!(!swap.exists());
        assert_eq!(records(&partition), (0..3000).collect::<Vec<_>>());
        let kept = quarantined(root.path());
        assert_eq!(kept["00000000000000000000.log.swap"], damaged);
    }
}

#[test]
fn a_damaged_swap_whose_sources_are_gone_is_the_segment() {
    let (root, partition) = foreign();
    let swap = write_swap(&partition);
    let source = fs::read(segment(&partition, 0)).unwrap();
    flip(&swap, batch(0, 10, 1, Compression::None).len() + 90, 3);
    let damaged = fs::read(&swap).unwrap();
    remove_segment(&partition, 1000);
    log_directory::assert_damage(
        root.path(),
        "00000000000000000000.log.swap",
        "not all of them are there",
    );
    assert_repairs(
        root.path(),
        "it takes the place of the segments it was to replace",
    );
    assert!(!swap.exists());
    let expected: Vec<i64> = (0..10).chain(20..300).chain(1700..3000).collect();
    assert_eq!(records(&partition), expected);
    let kept = quarantined(root.path());
    assert_eq!(kept["00000000000000000000.log.swap"], damaged);
    assert_eq!(kept["00000000000000000000.log"], source);
}

/// The partition was created after the last startup, so only the journal knows its end and replay
/// rewrites its segment. Truncating it would drop extents that exist nowhere else.
#[test]
fn a_partition_that_only_the_journal_knows_is_left_to_the_broker() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "events", "--partitions", "1"]);
    produce(&broker, 0..100);
    broker.kill();
    let partition = dir.path().join("data/events-0");
    let mut torn = batch(0, 10, 0, Compression::None);
    torn.truncate(torn.len() - 5);
    fs::write(segment(&partition, 0), torn).unwrap();

    let (code, report) = verify(dir.path());
    assert_eq!(code, 0, "the replay decides: {report:#}");
    assert_ne!(report["notes"], 0);
    let before = files_below(&partition);
    for options in [
        &["--apply"][..],
        &["--partition", "events-0", "--accept", "--apply"],
    ] {
        let (code, message) = repair(dir.path(), options);
        assert_eq!(code, 1, "{message}");
        assert!(message.contains("left"), "{message}");
        assert!(message.to_lowercase().contains("start"), "{message}");
        assert!(files_below(&partition) == before, "{message}");
    }
    broker = TestBroker::start(dir.path());
    assert_eq!(consumed(&broker).len(), 100);
}

/// Compaction took the first batches of an epoch, or DeleteRecords those before the middle of a
/// segment: the file then says where the epoch began, and is right.
#[test]
fn an_epoch_file_that_knows_more_than_the_batches_is_left_alone() {
    let kept = |epochs: &str| {
        let (_root, partition) = foreign();
        let path = partition.join("leader-epoch-checkpoint");
        fs::write(&path, epochs).unwrap();
        let (_, text) = repair(&partition, &["--apply"]);
        assert_eq!(fs::read_to_string(path).unwrap(), epochs, "{text}");
    };
    kept("0\n3\n1 0\n3 2000\n4 2000\n");
    kept("0\n2\n1 500\n4 2000\n");
}

#[test]
fn wrong_indexes_and_epochs_are_written_anew() {
    let (root, partition) = foreign();
    let index = segment(&partition, 1000).with_extension("index");
    let right = fs::read(&index).unwrap();
    flip(&index, 6, 1);
    fs::write(partition.join("leader-epoch-checkpoint"), "0\n1\n9 0\n").unwrap();
    assert_repairs(root.path(), "write its indexes anew");
    assert_eq!(fs::read(&index).unwrap(), right);
    let epochs = fs::read_to_string(partition.join("leader-epoch-checkpoint")).unwrap();
    assert_eq!(epochs, "0\n2\n1 0\n4 2000\n");
}

#[test]
fn mistakes_of_the_command_line_are_reported() {
    let (root, partition) = foreign();
    let cases: [(&Path, &[&str]); 3] = [
        (&root.path().join("missing"), &[]),
        (root.path(), &["--partition", "events-7"]),
        (&segment(&partition, 0), &["--apply"]),
    ];
    for (path, options) in cases {
        let (code, message) = repair(path, options);
        assert_eq!(code, 2, "{message}");
    }
}

fn produce(broker: &TestBroker, lines: std::ops::Range<u32>) {
    let arguments = ["produce", "events", "--partition", "0"];
    let mut producing = Running::start(broker.corelog(&arguments));
    let text: String = lines.map(|n| format!("line {n}\n")).collect();
    producing.feed(text.as_bytes());
    producing.finish();
}

fn consumed(broker: &TestBroker) -> Vec<String> {
    let output = broker.run(&["consume", "events", "--exit-at-end"]);
    let text = String::from_utf8(output).unwrap();
    text.lines().map(str::to_owned).collect()
}

#[test]
fn a_directory_in_use_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let _broker = TestBroker::start(dir.path());
    let (code, message) = repair(dir.path(), &["--apply"]);
    assert_eq!(code, 1);
    assert!(message.contains("is in use by process"), "{message}");
}

/// As Kafka's, the partition would be changed without regard to the journal and the checkpoint.
#[test]
fn a_brokers_partition_is_known_by_any_path() {
    let (dir, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "events", "--partitions", "1"]);
    produce(&broker, 0..100);
    broker.stop();
    let partition = dir.path().canonicalize().unwrap().join("data/events-0");
    let log = fs::File::options().write(true).open(segment(&partition, 0));
    log.unwrap().set_len(70).unwrap();
    let before = files_below(&partition);
    let expected = repair(&partition, &["--apply"]);
    assert!(expected.1.contains("Nothing was changed."), "{expected:?}");

    let link = elsewhere.path().join("link");
    std::os::unix::fs::symlink(&partition, &link).unwrap();
    assert_eq!(repair(&link, &["--apply"]), expected);
    let mut inside = corelog(&["log", "repair", ".", "--apply"]);
    let inside = inside.current_dir(&partition).output().unwrap();
    assert_eq!(String::from_utf8(inside.stdout).unwrap(), expected.1);
    let (code, message) = repair(&dir.path().join("data"), &["--apply"]);
    assert!(
        code != 0 && message.contains("give their data directory"),
        "{message}"
    );
    assert_eq!(files_below(&partition), before);

    // The partition is on another disk.
    let moved = elsewhere.path().join("moved");
    fs::rename(&partition, &moved).unwrap();
    std::os::unix::fs::symlink(&moved, &partition).unwrap();
    assert_eq!(repair(&partition, &["--apply"]), expected);
    assert_eq!(files_below(&partition), before);

    let (file, aside) = (segment(&partition, 0), elsewhere.path().join("aside"));
    fs::rename(&file, &aside).unwrap();
    std::os::unix::fs::symlink(&aside, &file).unwrap();
    let findings = verify(dir.path()).1["findings"].to_string();
    assert!(findings.contains("does not follow this link"), "{findings}");
}

/// The journal loses a group that was flushed, so the partition is suspect. The broker names the
/// command; after it the partition is served with what is intact, and continues.
#[test]
fn a_suspect_partition_is_accepted_by_the_command_that_the_broker_names() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "events", "--partitions", "1"]);
    produce(&broker, 0..100);
    broker.stop();
    broker = TestBroker::start(dir.path());
    assert_eq!(consumed(&broker).len(), 100);
    produce(&broker, 100..150);
    produce(&broker, 150..200);
    broker.kill();
    damage_first_group(dir.path());
    broker = TestBroker::start(dir.path());
    let rejected = broker.output(&["consume", "events", "--exit-at-end"]);
    assert!(!rejected.status.success());
    broker.stop();

    let (_, report) = verify(dir.path());
    let remedy = report["findings"][0]["mend"].as_str().unwrap().to_owned();
    let path = dir.path().canonicalize().unwrap();
    let command = format!(
        "corelog log repair {} --partition events-0 --accept --apply",
        path.display()
    );
    assert!(
        remedy.ends_with("--partition events-0 --accept --apply"),
        "{remedy}"
    );
    let (code, message) = repair(&path, &[]);
    assert_eq!(code, 1);
    assert!(message.contains(&command), "{message}");
    let options = ["--partition", "events-0", "--accept", "--apply"];
    let (code, message) = repair(&path, &options);
    assert_eq!(code, 0, "{message}");

    broker = TestBroker::start(dir.path());
    let lines = consumed(&broker);
    let expected: Vec<String> = (0..100).map(|n| format!("line {n}")).collect();
    assert_eq!(lines[..100], expected, "what the segments held");
    let later: Vec<String> = (150..200).map(|n| format!("line {n}")).collect();
    assert!(lines.ends_with(&later), "what the later groups held");
    produce(&broker, 500..510);
    broker.kill();
    broker = TestBroker::start(dir.path());
    let lines = consumed(&broker);
    assert_eq!(lines.last().unwrap(), "line 509", "it goes on, and lasts");
}

/// A segment is away during the start after a crash, and comes back. Half of the records, and a
/// deletion, are only in the journal or the ring that this start has set aside.
#[test]
fn a_repair_restores_the_records_in_journals_that_were_set_aside() {
    for durability in ["durability=sync", "durability=written"] {
        let dir = tempfile::tempdir().unwrap();
        let mut broker = TestBroker::start(dir.path());
        broker.run(&["topic", "create", "events", "--partitions", "1"]);
        broker.run(&["config", "set", "--topic", "events", durability]);
        produce(&broker, 0..1000);
        broker.stop();
        broker = TestBroker::start(dir.path());
        broker.run(&["topic", "delete-records", "events", "--before", "10"]);
        produce(&broker, 1000..2000);
        broker.kill();
        let path = segment(&dir.path().join("data/events-0"), 0);
        let away = dir.path().join("away");
        fs::rename(&path, &away).unwrap();
        broker = TestBroker::start(dir.path());
        broker.stop();
        fs::rename(&away, &path).unwrap();

        let before = files_below(&dir.path().join("data"));
        let options = ["--partition", "events-0", "--accept", "--apply"];
        assert_eq!(repair(dir.path(), &options[..3]).0, 1);
        assert!(files_below(&dir.path().join("data")) == before);
        assert_eq!(repair(dir.path(), &["--apply"]).0, 1, "it stays suspect");
        let (code, message) = repair(dir.path(), &options);
        assert_eq!(code, 0, "{message}");
        assert!(!message.contains("from the journals"), "{message}");
        broker = TestBroker::start(dir.path());
        let expected: Vec<String> = (10..2000).map(|n| format!("line {n}")).collect();
        assert!(consumed(&broker) == expected, "{durability}: {message}");
    }
}

/// Flips a bit in the body of the last run's first journal group.
fn damage_first_group(dir: &Path) {
    let mut found: Vec<(u64, u64, PathBuf, usize)> = Vec::new();
    for (path, bytes) in files_below(&dir.join("journal")) {
        if path.extension().is_none_or(|it| it != "journal") {
            continue;
        }
        for at in (0..bytes.len()).step_by(BLOCK) {
            if let Some(group) = JournalGroup::decode(&bytes[at..at + GROUP_HEADER_BYTES]) {
                found.push((group.generation(), group.sequence(), path.clone(), at));
            }
        }
    }
    let newest = found.iter().map(|it| it.0).max().unwrap();
    let first = found.into_iter().find(|it| (it.0, it.1) == (newest, 1));
    let (_, _, path, at) = first.unwrap();
    flip(&path, at + GROUP_HEADER_BYTES + 80, 0);
}
