//! `corelog log verify` on intact directories and on every kind of corruption.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use corelog_log::inspect::Checkpoint;
use corelog_protocol::Compression;
use corelog_runtime::FileStamp;

use crate::harness::{Running, TestBroker};
use crate::log_directory::{
    assert_damage, batch, batches, damages, flip, log, positions, segment, verify, write_partition,
    write_segment,
};

fn partition() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let partition = dir.path().join("events-0");
    write_partition(&partition);
    (dir, partition)
}

#[test]
fn a_directory_that_is_well_passes_with_its_totals() {
    let (dir, partition) = partition();
    // The directory of a broker that has several is found in the same way.
    for path in [&partition, dir.path()] {
        let (code, report) = verify(path);
        assert_eq!(code, 0, "{report:#}");
        assert_eq!(report["segments"], 3);
        assert_eq!(report["batches"], 300);
        assert_eq!(report["records"], 3000);
        assert_eq!(report["gaps"], 0);
        assert_eq!(report["findings"].as_array().unwrap().len(), 0);
    }
    let output = log(&["verify"], &partition);
    let message = String::from_utf8(output.stdout).unwrap();
    assert!(message.contains("All is well."), "{message}");
    assert!(output.stderr.is_empty(), "no progress where nobody looks");
}

#[test]
fn a_path_without_a_log_is_a_mistake_of_the_command_line() {
    let dir = tempfile::tempdir().unwrap();
    for path in [dir.path().to_owned(), dir.path().join("missing")] {
        for command in ["verify", "dump"] {
            let output = log(&[command], &path);
            assert_eq!(
                output.status.code(),
                Some(2),
                "{command} {}",
                path.display()
            );
        }
    }
    let stray = dir.path().join("notes.txt");
    fs::write(&stray, "hello").unwrap();
    assert_eq!(log(&["verify"], &stray).status.code(), Some(2));
}

#[test]
fn a_damaged_batch_is_named_with_its_place_and_what_repairs_it() {
    let (_dir, partition) = partition();
    let second = batch(0, 10, 1, Compression::None).len();
    flip(&segment(&partition, 0), second + 100, 3);
    let (code, report) = verify(&partition);
    assert_eq!(code, 1);
    let finding = &report["findings"][0];
    assert_eq!(finding["position"], second);
    assert_eq!(finding["offset"], 10);
    let what = finding["what"].as_str().unwrap();
    assert!(
        what.contains("the CRC of the batch of offsets 10 to 19"),
        "{what}"
    );
    let remedy = finding["mend"].as_str().unwrap();
    assert!(remedy.starts_with("corelog log repair "), "{remedy}");
    assert_eq!(report["batches"], 300, "the others were read");
}

/// No flipped bit crashes the command, and each is detected unless its field has no checksum and
/// contradicts nothing.
#[test]
fn no_turned_bit_of_a_segment_goes_unnoticed() {
    let (_dir, partition) = partition();
    let path = segment(&partition, 1000);
    let length = fs::metadata(&path).unwrap().len() as usize;
    let first = batch(1000, 10, 1, Compression::None).len();
    let heads = 0..61;
    let spread = (61..length).step_by(length / 40);
    for position in heads.chain(spread).chain([length - 1, first + 3]) {
        flip(&path, position, 2);
        let (code, report) = verify(&partition);
        // The epoch may be higher without contradiction only where a higher one follows.
        let epoch = (12..16).contains(&position);
        assert!(
            code == 1 || epoch,
            "byte {position} turned, and nothing was said: {report:#}"
        );
        flip(&path, position, 2);
    }
    assert_eq!(verify(&partition).0, 0);
}

#[test]
fn cut_segments_are_distinguished_from_torn_ends() {
    let (_dir, partition) = partition();
    for (base, expected) in [(1000, "are no batch"), (2000, "bytes at its end are torn")] {
        let path = segment(&partition, base);
        let whole = fs::read(&path).unwrap();
        fs::write(&path, &whole[..whole.len() - 20]).unwrap();
        assert_damage(&partition, &format!("{base:020}.log"), expected);
        fs::write(&path, &whole).unwrap();
    }
    // Preallocated space after the log end is not corruption.
    let path = segment(&partition, 2000);
    let mut ahead = fs::read(&path).unwrap();
    ahead.resize(ahead.len() + 100_000, 0);
    fs::write(&path, ahead).unwrap();
    let (code, report) = verify(&partition);
    assert_eq!((code, &report["notes"]), (0, &1.into()), "{report:#}");
}

#[test]
fn bytes_between_batches_hide_nothing_behind_them() {
    let (_dir, partition) = partition();
    let path = segment(&partition, 1000);
    let mut bytes = fs::read(&path).unwrap();
    let first = batch(1000, 10, 1, Compression::None).len();
    bytes[first..first + 61].fill(0xff);
    fs::write(&path, bytes).unwrap();
    assert_damage(&partition, "00000000000000001000.log", "bytes are no batch");
    let (_, report) = verify(&partition);
    assert_eq!(report["batches"], 299);
}

/// A length that would need all memory there is.
#[test]
fn a_length_that_the_bytes_claim_is_not_believed() {
    let (_dir, partition) = partition();
    let path = segment(&partition, 2000);
    let mut bytes = fs::read(&path).unwrap();
    bytes[8..12].copy_from_slice(&i32::MAX.to_be_bytes());
    fs::write(&path, bytes).unwrap();
    assert_damage(
        &partition,
        "00000000000000002000.log",
        "needs 2147483659 bytes",
    );
}

#[test]
fn swapped_overlapping_and_missing_segments_are_found() {
    let (_dir, swapped) = partition();
    let (a, b, c) = (
        segment(&swapped, 0),
        segment(&swapped, 1000),
        swapped.join("x"),
    );
    fs::rename(&a, &c).unwrap();
    fs::rename(&b, &a).unwrap();
    fs::rename(&c, &b).unwrap();
    assert_damage(
        &swapped,
        "00000000000000001000.log",
        "a batch begins at offset 0",
    );

    let (_dir, overlapping) = partition();
    write_segment(&overlapping, 1500, &batches(1500, 1600, 1));
    assert_damage(
        &overlapping,
        "00000000000000001500.log",
        "it begins at offset 1500, and the one before ends at 2000",
    );

    // In a foreign log, the gap could be from compaction.
    let (_dir, missing) = partition();
    fs::remove_file(segment(&missing, 1000)).unwrap();
    let (code, report) = verify(&missing);
    assert_eq!(code, 0, "{report:#}");
    assert_eq!(report["gaps"], 1);
    assert_eq!(report["notes"], 3, "the hole, and its indexes are left");
    let findings = report["findings"].as_array().unwrap().iter();
    let hole = findings.filter(|it| it["offset"] == 1000).count();
    assert_eq!(hole, 1, "{report:#}");
}

/// A broker's directory in which the log has several segments, written and read again at a start.
fn with_segments(dir: &Path) -> TestBroker {
    let mut broker = TestBroker::start(dir);
    broker.run(&[
        "topic",
        "create",
        "events",
        "--partitions",
        "1",
        "--config",
        "max.message.bytes=65536",
        "--config",
        "segment.bytes=65600",
    ]);
    for round in 0..6 {
        let produce = ["produce", "events", "--partition", "0"];
        let mut producing = Running::start(broker.corelog(&produce));
        let lines: String = (0..60)
            .map(|n| format!("round {round} line {n} {}\n", "x".repeat(1000)))
            .collect();
        producing.feed(lines.as_bytes());
        assert_eq!(producing.finish().len(), 60);
    }
    broker.stop();
    TestBroker::start(dir)
}

fn bases(partition: &Path) -> Vec<i64> {
    let files = fs::read_dir(partition).unwrap();
    let mut bases: Vec<i64> = files
        .filter_map(|file| {
            let name = file.unwrap().file_name().into_string().unwrap();
            name.strip_suffix(".log")?.parse().ok()
        })
        .collect();
    bases.sort_unstable();
    bases
}

/// A power cut during a truncation leaves a segment beyond the end until its partition is opened.
#[test]
fn only_a_segment_of_the_last_run_shows_that_a_checkpoint_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    with_segments(dir.path()).stop();
    for file in fs::read_dir(dir.path().join("journal")).unwrap() {
        let file = file.unwrap();
        if file.file_name().to_str().unwrap().starts_with("shard-") {
            fs::remove_file(file.path()).unwrap();
        }
    }
    let beyond = segment(&dir.path().join("data/events-0"), 360);
    fs::write(&beyond, batches(360, 370, 0)).unwrap();
    let is_reported = || {
        let found = damages(&verify(dir.path()).1);
        found.iter().any(|it| it.1.contains("segment 360 was cut"))
    };
    assert!(is_reported());

    // The files of a run that began later, and did not open the partition.
    let stamp = |path: &Path| FileStamp::of(&fs::metadata(path).unwrap());
    let start = dir.path().join("journal/start.checkpoint");
    while stamp(&start).changed_ns <= stamp(&beyond).changed_ns {
        fs::write(&start, fs::read(&start).unwrap()).unwrap();
    }
    assert!(is_reported(), "the times of a copy prove nothing");
    let identity = start.with_extension("identity");
    let line = fs::read_to_string(&identity).unwrap();
    let (generation, now) = (line.split(' ').next().unwrap(), stamp(&start));
    let fields = format!("{generation} {} {}", now.inode, now.changed_ns);
    let crc = crc32c::crc32c(fields.as_bytes());
    fs::write(identity, format!("{fields} {crc:08x}\n")).unwrap();
    assert!(!is_reported());
}

#[test]
fn a_closed_segment_of_ours_that_is_missing_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = with_segments(dir.path());
    broker.stop();
    let (code, report) = verify(dir.path());
    assert_eq!((code, &report["notes"]), (0, &0.into()), "{report:#}");
    let partition = dir.path().join("data/events-0");
    let bases = bases(&partition);
    assert!(bases.len() >= 4, "{bases:?}");
    let path = segment(&partition, bases[1]);
    let whole = fs::read(&path).unwrap();
    fs::remove_file(&path).unwrap();
    let (from, to) = (bases[1], bases[2]);
    assert_damage(
        dir.path(),
        &format!("{to:020}.log"),
        &format!("the offsets from {from} up to {to} are missing before it"),
    );
    let (_, report) = verify(dir.path());
    assert_eq!(report["damages"], 1, "{report:#}");
    fs::write(path, whole).unwrap();
    assert_eq!(verify(dir.path()).0, 0);
}

/// Closed segments are lost in each way. Only `--accept` gives their records up, and the directory
/// then serves the rest.
#[test]
fn a_directory_that_lost_closed_segments_is_served_after_a_repair() {
    let dir = tempfile::tempdir().unwrap();
    let (root, partition) = (dir.path(), dir.path().join("data/events-0"));
    with_segments(root).stop();
    let closed: Vec<_> = bases(&partition)
        .iter()
        .map(|base| segment(&partition, *base))
        .collect();
    let served = || {
        assert_eq!(verify(root).0, 0, "{:#}", verify(root).1);
        let mut broker = TestBroker::start(root);
        let lines = broker.run(&["consume", "events", "-e", "-f", "%o\\n"]);
        broker.stop();
        assert_eq!(verify(root).0, 0, "{:#}", verify(root).1);
        String::from_utf8(lines).unwrap().lines().count()
    };
    let mut records = 360;
    type Harm = fn(&Path);
    let harms: [(usize, Harm, bool); 4] = [
        (3, |path| flip(path, 100, 0), false),
        (1, |path| fs::remove_file(path).unwrap(), true),
        (
            4,
            |path| fs::write(path, &fs::read(path).unwrap()[..100]).unwrap(),
            true,
        ),
        (0, |path| fs::remove_file(path).unwrap(), true),
    ];
    for (number, harm, needs_accept) in harms {
        harm(&closed[number]);
        assert_eq!(verify(root).0, 1, "segment {number}");
        let output = log(&["repair", "--apply"], &partition);
        assert_eq!(output.status.success(), !needs_accept, "{output:?}");
        if needs_accept {
            let output = log(&["repair", "--accept", "--apply"], &partition);
            assert!(output.status.success(), "{output:?}");
        }
        let left = served();
        assert!(
            left < records && left >= records - 65,
            "{left} of {records}"
        );
        records = left;
    }
}

/// Each directory is sound by itself, and both name the same topic.
#[test]
fn swapped_directories_are_damage_that_no_repair_accepts() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    let mut broker = TestBroker::start(root);
    broker.run(&["topic", "create", "events", "--partitions", "2"]);
    for index in ["0", "0", "1", "1"] {
        let mut producing =
            Running::start(broker.corelog(&["produce", "events", "--partition", index]));
        producing.feed(format!("{}\n", index.repeat(5000)).as_bytes());
        assert_eq!(producing.finish().len(), 1);
    }
    broker.stop();
    let [first, second, spare] =
        ["data/events-0", "data/events-1", "spare"].map(|it| root.join(it));
    let swap = || {
        for (from, to) in [(&first, &spare), (&second, &first), (&spare, &second)] {
            fs::rename(from, to).unwrap();
        }
    };
    swap();
    assert_damage(root, "00000000000000000000.log", "batches of another log");
    let output = log(&["repair", "--accept", "--apply"], &first);
    assert!(!output.status.success(), "{output:?}");
    swap();
    assert_eq!(verify(root).0, 0);
}

/// Runs `check` while a file or directory is moved out of its data directory.
fn without(path: &Path, check: impl FnOnce()) {
    let elsewhere = tempfile::tempdir().unwrap();
    fs::rename(path, elsewhere.path().join("moved")).unwrap();
    check();
    fs::rename(elsewhere.path().join("moved"), path).unwrap();
}

/// A backup that passes `verify` must be one that a broker can start on.
#[test]
fn what_a_start_would_reject_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    with_segments(root).stop();
    let logs = fs::read_dir(root.join("metadata")).unwrap();
    let mut logs = logs.map(|it| it.unwrap().path());
    let metadata_log = logs.find(|it| !it.ends_with("snapshot")).unwrap();
    let partition = root.join("data/events-0");
    for (path, file, what) in [
        (root.join("meta.properties"), "meta.properties", "missing"),
        (root.join("metadata"), "snapshot", "missing"),
        (metadata_log.clone(), "metadata", "which is missing"),
        (root.join("journal"), "start.checkpoint", "missing"),
        (partition.clone(), "events-0", "the folder is missing"),
    ] {
        without(&path, || assert_damage(root, file, what));
    }
    let properties = fs::read_to_string(root.join("meta.properties")).unwrap();
    let broker_id = properties.find("node.id=").unwrap() + "node.id=".len();
    for (path, position, file, what) in [
        (root.join("metadata/snapshot"), 60, "snapshot", "damaged"),
        (metadata_log, 20, "metadata", "damaged"),
        (
            root.join("meta.properties"),
            broker_id,
            "metadata",
            "another data folder",
        ),
        (
            partition.join("partition.metadata"),
            12,
            "events-0",
            "does not say whose",
        ),
    ] {
        flip(&path, position, 1);
        assert_damage(root, file, what);
        flip(&path, position, 1);
    }
    assert_eq!(verify(root).1["findings"], serde_json::json!([]));
}

#[test]
fn metadata_that_is_older_than_the_records_is_damage() {
    let (dir, older) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let metadata = dir.path().join("metadata");
    TestBroker::start(dir.path()).stop();
    for file in fs::read_dir(&metadata).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), older.path().join(file.file_name())).unwrap();
    }
    with_segments(dir.path()).stop();
    fs::remove_dir_all(&metadata).unwrap();
    fs::rename(older.path(), &metadata).unwrap();
    assert_damage(dir.path(), "events-0", "the metadata is older");
}

/// Saves the partial block of the directory's only partition, as a broker does before it writes
/// that block again.
fn save_block(root: &Path, block: &[u8]) {
    let start = fs::read(root.join("journal/start.checkpoint")).unwrap();
    let start = Checkpoint::decode(&start).unwrap();
    let id = start.partitions.keys().next().unwrap();
    let body = [
        &start.generation.to_le_bytes()[..],
        &start.salt.to_le_bytes(),
        id.topic_id.as_bytes(),
        &id.partition.get().to_le_bytes(),
        &u16::try_from(block.len()).unwrap().to_le_bytes(),
        block,
    ];
    let body = body.concat();
    let file = [
        &b"CLBB"[..],
        &crc32c::crc32c(&body).to_le_bytes(),
        &body[..],
    ];
    fs::write(root.join("journal/start.blocks"), file.concat()).unwrap();
}

/// Indexes and leader epochs are written without an fsync, and a block may be torn while it is
/// written again.
#[test]
fn what_a_power_cut_leaves_is_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = with_segments(dir.path());
    let partition = dir.path().join("data/events-0");
    let bases = bases(&partition);
    let active = segment(&partition, *bases.last().unwrap());
    let checkpointed = fs::metadata(&active).unwrap().len() as usize;
    let mut producing = Running::start(broker.corelog(&["produce", "events"]));
    producing.feed(b"one more\n");
    assert_eq!(producing.finish().len(), 1);
    broker.kill();
    let index = segment(&partition, bases[0]).with_extension("timeindex");
    let torn = fs::read(&index).unwrap();
    fs::write(&index, &torn[..torn.len() - 5]).unwrap();
    for text in ["", "0\n2\n0", "\0\0\0\0"] {
        fs::write(partition.join("leader-epoch-checkpoint"), text).unwrap();
        let (code, report) = verify(dir.path());
        assert_eq!(code, 0, "{report:#}");
    }
    if !checkpointed.is_multiple_of(4096) {
        let block = fs::read(&active).unwrap()[checkpointed / 4096 * 4096..checkpointed].to_vec();
        flip(&active, checkpointed - 1, 0);
        assert_eq!(verify(dir.path()).0, 1, "nothing has a copy of it");
        save_block(dir.path(), &block);
        let (code, report) = verify(dir.path());
        assert_eq!(code, 0, "{report:#}");
    }
    TestBroker::start(dir.path()).stop();
    let (code, report) = verify(dir.path());
    assert_eq!(code, 0, "{report:#}");
}

/// The last batch of a segment says that it was written by a later leader. Nothing in the segment
/// says otherwise, but the checksums beside it do.
#[test]
fn a_header_that_is_not_what_was_written_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = with_segments(dir.path());
    broker.stop();
    let partition = dir.path().join("data/events-0");
    let bases = bases(&partition);
    let path = segment(&partition, bases[bases.len() - 2]);
    let last = *positions(&path).last().unwrap();
    let checksums = path.with_extension("checksums");
    let name = |path: &Path| path.file_name().unwrap().to_str().unwrap().to_owned();
    assert_eq!(verify(dir.path()).0, 0);
    flip(&path, last + 13, 0);
    assert_damage(dir.path(), &name(&path), "is not what was written");
    flip(&path, last + 13, 0);

    flip(&checksums, 30, 0);
    assert_damage(dir.path(), &name(&checksums), "its checksum is wrong");
}

/// Records were deleted, the segments that held them went, and the broker was killed before the
/// next checkpoint: only the journal knows where the log begins.
#[test]
fn a_log_start_that_only_the_journal_knows_is_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = with_segments(dir.path());
    let partition = dir.path().join("data/events-0");
    let before = bases(&partition);
    assert!(before.len() >= 4, "{before:?}");
    let middle = before[2].to_string();
    broker.run(&["topic", "delete-records", "events", "--before", &middle]);
    let asked = Instant::now();
    while bases(&partition) != before[2..] {
        assert!(asked.elapsed() < Duration::from_secs(60), "they go");
        std::thread::yield_now();
    }
    broker.kill();
    let (code, report) = verify(dir.path());
    assert_eq!(code, 0, "{report:#}");

    // One more segment is gone, of which the journal says nothing.
    fs::remove_file(segment(&partition, before[2])).unwrap();
    let what = format!("and the log at {middle}");
    assert_damage(dir.path(), "events-0", &what);
}

#[test]
fn leader_epochs_must_not_fall_and_their_file_must_agree() {
    let (_dir, falling) = partition();
    write_segment(&falling, 2000, &batches(2000, 3000, 0));
    assert_damage(
        &falling,
        "00000000000000002000.log",
        "leader epoch 0 follows epoch 1",
    );

    let (_dir, partition) = partition();
    let path = partition.join("leader-epoch-checkpoint");
    for (text, what) in [
        (
            "0\n2\n1 0\n4 2500\n",
            "epoch 4 begins at offset 2500, and a batch of it at 2000",
        ),
        ("0\n2\n1 0\n4 1500\n", "and epoch 1 goes on to 2000"),
        ("0\n3\n1 0\n4 2000\n", "declares \"3\" entries"),
        ("not a checkpoint", "version"),
    ] {
        fs::write(&path, text).unwrap();
        assert_damage(&partition, "leader-epoch-checkpoint", what);
    }
}

#[test]
fn an_index_must_match_its_segment() {
    let (_dir, partition) = partition();
    let index = segment(&partition, 1000).with_extension("index");
    let times = segment(&partition, 1000).with_extension("timeindex");
    type Change = fn(&mut Vec<u8>);
    let cases: [(&PathBuf, Change, &str); 8] = [
        (&index, |it| it[7] ^= 4, "where no batch begins"),
        (&index, |it| it[3] ^= 1, "is wrong"),
        (&index, |it| it.truncate(11), "are no whole entry"),
        (
            &index,
            |it| it.extend([0, 0, 0, 1, 0, 0, 0, 1]),
            "does not ascend",
        ),
        (
            &index,
            |it| it.extend([0, 1, 0, 0, 0, 9, 0, 0]),
            "whose batches end at",
        ),
        (&times, |it| it[7] ^= 1, "is wrong"),
        (&times, |it| it.truncate(5), "are no whole entry"),
        (
            &times,
            |it| it.extend([0; 11].iter().chain(&[1])),
            "does not ascend",
        ),
    ];
    for (path, change, what) in cases {
        let whole = fs::read(path).unwrap();
        let mut changed = whole.clone();
        change(&mut changed);
        fs::write(path, changed).unwrap();
        let name = path.file_name().unwrap().to_str().unwrap();
        assert_damage(&partition, name, what);
        fs::write(path, whole).unwrap();
    }
    // Kafka gives the indexes of an active segment their full length.
    let mut padded = fs::read(&index).unwrap();
    padded.resize(10_000, 0);
    fs::write(&index, padded).unwrap();
    fs::remove_file(&times).unwrap();
    assert_eq!(
        verify(&partition).0,
        0,
        "missing indexes are made when needed"
    );
}

#[test]
fn foreign_files_are_noted_and_are_no_damage() {
    let (_dir, partition) = partition();
    fs::write(partition.join("00000000000000001000.txnindex"), b"").unwrap();
    for name in [
        "00000000000000003000.snapshot",
        "leftover.txt",
        "00000000000000000500.log.deleted",
    ] {
        fs::write(partition.join(name), b"whatever").unwrap();
    }
    let (code, report) = verify(&partition);
    assert_eq!(code, 0, "{report:#}");
    let noted: Vec<_> = report["findings"].as_array().unwrap().iter().collect();
    assert_eq!(noted.len(), 2, "{report:#}");
}

#[test]
fn only_what_no_broker_writes_is_noted_in_a_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["data", "remote", "lost+found"] {
        fs::create_dir(dir.path().join(name)).unwrap();
    }
    for name in ["imported_security", "disk_probe.tmp", "notes.txt"] {
        fs::write(dir.path().join(name), b"").unwrap();
    }
    let report = verify(dir.path()).1.to_string();
    assert_eq!(report.matches("no broker puts").count(), 1, "{report}");
    assert!(report.contains("notes.txt"), "{report}");
}

/// A broker's directory after a clean shutdown is well; then its journal directory is damaged.
#[test]
fn a_brokers_directory_is_checked_with_its_journals_and_checkpoints() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "events", "--partitions", "2"]);
    for round in 0..2 {
        let produce = ["produce", "events", "--partition", "0"];
        let mut producing = Running::start(broker.corelog(&produce));
        let lines: String = (0..500)
            .map(|n| format!("round {round} line {n}\n"))
            .collect();
        producing.feed(lines.as_bytes());
        assert_eq!(producing.finish().len(), 500);
    }

    broker.kill();
    let (code, report) = verify(dir.path());
    assert_eq!(
        code, 0,
        "the journal holds what the segments lack: {report:#}"
    );

    let journal = dir.path().join("journal");
    let dumped = log(
        &["dump", "--format", "json"],
        &journal.join("start.checkpoint"),
    );
    assert_eq!(dumped.status.code(), Some(0));
    let start = journal.join("start.checkpoint");
    let whole = fs::read(&start).unwrap();
    fs::write(&start, &whole[..whole.len() / 2]).unwrap();
    assert_damage(dir.path(), "start.checkpoint", "damaged");
    fs::remove_file(&start).unwrap();
    assert_damage(dir.path(), "start.checkpoint", "missing");
    fs::write(&start, whole).unwrap();

    assert!((0..2).any(|shard| {
        let dumped = log(&["dump"], &journal.join(format!("shard-{shard}.progress")));
        String::from_utf8_lossy(&dumped.stdout).contains("writtenSequence: ")
    }));

    let journals = [0, 1].map(|shard| journal.join(format!("shard-{shard}-0.journal")));
    let used = journals.iter().find(|path| {
        let dumped = log(&["dump", "--format", "json"], path);
        assert_eq!(dumped.status.code(), Some(0));
        let text = String::from_utf8(dumped.stdout).unwrap();
        text.contains(r#""kind":"group""#) && text.contains(r#""entry":"append""#)
    });
    // The second round's groups were written when the first one's had been flushed.
    flip(used.unwrap(), 70, 1);
    assert_damage(
        dir.path(),
        used.unwrap().file_name().unwrap().to_str().unwrap(),
        "group 1 is damaged, although flushed",
    );
}

#[test]
fn a_killed_brokers_missing_ring_is_noted() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "events", "--config=durability=written"]);
    let mut producing = Running::start(broker.corelog(&["produce", "events", "--quiet"]));
    producing.feed_last(b"one\n".to_vec());
    producing.wait();
    broker.kill();
    let is_noted = || {
        let (code, report) = verify(dir.path());
        assert_eq!(code, 0, "{report}");
        report.to_string().contains("all copies are missing")
    };
    assert!(!is_noted());
    for entry in fs::read_dir(dir.path().join("journal")).unwrap() {
        let path = entry.unwrap().path();
        if path.to_string_lossy().ends_with("-65.journal") {
            fs::remove_file(path).unwrap();
        }
    }
    assert!(is_noted());
}
