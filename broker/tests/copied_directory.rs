//! A copy of a data directory works like the original, even a sparse one (`cp --sparse=always`,
//! `rsync -S`).

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use corelog_protocol::ErrorCode;
use tempfile::TempDir;

use crate::harness::{
    BrokerProcess, Cluster, Connect, NewTopicBuilder, batch_of, copy_folder, until,
};

const SETTINGS: &str = "journal.file.bytes = '4 MiB'\njournal.files = 2\n";

/// Preallocated files: two journals, the copy of the newest group, and the reserve for a full disk.
const HELD: usize = 3 + 16;

/// The number of preallocated files, and how many of them have holes.
fn held(dir: &Path) -> (usize, usize) {
    let data = dir.join("data");
    let directories = [data.join("journal"), data];
    let files = directories
        .iter()
        .flat_map(|it| std::fs::read_dir(it).unwrap());
    let holds_space = |name: &str| name.ends_with(".journal") || name.starts_with(".reserve-");
    let found: Vec<_> = files
        .map(|entry| entry.unwrap())
        .filter(|entry| holds_space(&entry.file_name().to_string_lossy()))
        .map(|entry| entry.metadata().unwrap())
        .collect();
    // An empty file is still being preallocated.
    let is_filled = |it: &Metadata| it.len() > 0 && it.blocks() * 512 >= it.len();
    let with_holes = found.iter().filter(|it| !is_filled(it));
    (found.len(), with_holes.count())
}

#[test]
fn a_sparse_copy_starts_and_takes_records() {
    let dir = TempDir::new().unwrap();
    let (first, copy) = (dir.path().join("first"), dir.path().join("copy"));
    std::fs::create_dir(&first).unwrap();
    let broker = BrokerProcess::start_with(&first, 1, SETTINGS);
    let mut connection = broker.connect();
    let topic = connection.create_topic(NewTopicBuilder::new("copied", 1));
    let mut produce = |value: &str| {
        let response = connection.produce(topic, 0, &batch_of([value]));
        assert_eq!(
            response.error,
            ErrorCode::None,
            "{:?}",
            response.error_message
        );
    };
    produce("one");
    until(|| held(&first) == (HELD, 0));
    // What is not checkpointed is copied as well.
    broker.kill();
    let copied = Command::new("cp")
        .args(["-r", "--sparse=always"])
        .args([&first, &copy])
        .status();
    assert!(copied.unwrap().success());
    assert_eq!(held(&copy), (HELD, HELD));

    let broker = BrokerProcess::start_with(&copy, 1, SETTINGS);
    let mut connection = broker.connect();
    let response = connection.produce(topic, 0, &batch_of(["two"]));
    assert_eq!(
        response.error,
        ErrorCode::None,
        "{:?}",
        response.error_message
    );
    assert_eq!(connection.read_all(topic, 0).len(), 2);
    until(|| held(&copy) == (HELD, 0));
    assert!(broker.stop().success());
}

/// A volume's snapshot lacks records at `written`. If its broker reported a mere crash of the
/// process, the controller would leave it electable.
#[test]
fn a_broker_of_a_cluster_reports_a_copy_of_a_running_broker_as_a_power_cut() {
    let mut cluster = Cluster::start(3, "");
    let dir = cluster.data_dir(3);
    // A run counts as killed only if its boot is the current one.
    let boot_of = |run: usize| {
        let runs = std::fs::read_to_string(dir.join("last_runs")).unwrap();
        let line = runs.lines().nth(run).unwrap();
        line.split(' ').nth(1).unwrap().to_owned()
    };
    cluster.kill(3);
    cluster.run(&[3]);
    assert_eq!(boot_of(1), boot_of(0));

    cluster.kill(3);
    let original = cluster.root_dir().join("original");
    std::fs::rename(&dir, &original).unwrap();
    copy_folder(&original, &dir);
    cluster.run(&[3]);
    assert_eq!(boot_of(1), "-");
}
