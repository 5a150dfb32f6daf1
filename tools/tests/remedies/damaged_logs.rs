//! What `log verify`, `log repair`, a broker and `cluster describe` advise for a damaged replica.
//! The damaged broker is always broker 3.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::site::*;

/// Each topic is named after its [`damage`].
const DAMAGED: &str = "batch oldest middle last shortened foreign folder";

pub(super) fn with_extension(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = files_in(dir);
    files.retain(|it| it.extension().is_some_and(|it| it == extension));
    assert!(!files.is_empty(), "{}", dir.display());
    files
}

pub(super) fn damage(site: &Site, topic: &str) {
    let folder = site.folder(3, topic);
    let segments = with_extension(&folder, "log");
    let lose = |index: usize| {
        let files = files_in(&folder).into_iter();
        let files = files.filter(|it| it.file_stem() == segments[index].file_stem());
        files.for_each(|it| fs::remove_file(it).unwrap());
    };
    match topic {
        "batch" => corrupt(&segments[1]),
        "oldest" => lose(0),
        "middle" => lose(1),
        "last" => lose(segments.len() - 1),
        "shortened" => fs::write(&segments[1], &fs::read(&segments[1]).unwrap()[..5000]).unwrap(),
        "foreign" => {
            let other = with_extension(&site.folder(3, "other"), "log");
            fs::copy(&other[1], &segments[1]).unwrap();
        }
        "folder" => fs::remove_dir_all(&folder).unwrap(),
        "journal" => corrupt_journal(&site.cluster.data_dir(3).join("journal")),
        _ => unreachable!(),
    }
}

/// Does all that `log verify` prints, and all that the repairs print, until no new advice comes.
pub(super) fn verify_and_repair(site: &Site, id: i32) {
    let verify = format!("log verify {}", site.cluster.data_dir(id).display());
    let (is_intact, mut printed) = site.output(&verify);
    assert!(!is_intact, "{printed}");
    for line in printed
        .lines()
        .filter(|it| it.contains("move this one out of the directory"))
    {
        let file = word_after(line, "DAMAGE ").trim_end_matches(':');
        fs::rename(file, site.cluster.root_dir().join("aside")).unwrap();
    }
    printed += &site.output(&verify).1;
    let mut done = Vec::new();
    while let Some(repair) = commands_in(&printed, "log repair /")
        .into_iter()
        .find(|it| !done.contains(it))
    {
        printed += &site.output(&repair).1;
        done.push(repair);
    }
    eprintln!("{printed}");
}

fn repair_segments(replicas: [i32; 3], stopped: &[i32]) {
    let mut site = Site::start("");
    site.create(&format!("{DAMAGED} other"), &replicas, "");
    site.produce(DAMAGED, 0..70);
    site.produce("other", 100..140);
    site.stop(stopped);
    DAMAGED.split(' ').for_each(|it| damage(&site, it));
    verify_and_repair(&site, 3);
    site.cluster.run(stopped);
    site.assert_all_hold(DAMAGED, &[3, 2, 1], 0..70);
}

#[test]
fn repairing_a_followers_segments_loses_nothing() {
    repair_segments([1, 2, 3], &[3]);
}

#[test]
fn repairing_the_last_leaders_segments_loses_nothing() {
    repair_segments([3, 2, 1], &ALL);
}

/// Changes record 22.
fn corrupt_journal(dir: &Path) {
    for file in with_extension(dir, "journal") {
        let mut bytes = fs::read(&file).unwrap();
        if let Some(at) = bytes.windows(6).position(|it| it == b"0022>>") {
            bytes[at] ^= 0x40;
            fs::write(file, bytes).unwrap();
        }
    }
}

/// Broker 3 is the last leader of one topic, and a follower of the other.
fn repair_after_a_crash(damage: impl Fn(&Path)) {
    let mut site = Site::start("");
    site.create("led", &[3, 2, 1], "");
    site.create("followed", &ALL, "");
    site.produce("led followed", 0..30);
    site.kill(&ALL);
    damage(&site.cluster.data_dir(3).join("journal"));
    verify_and_repair(&site, 3);
    site.cluster.run(&ALL);
    site.assert_all_hold("led followed", &[3, 2, 1], 0..30);
}

#[test]
fn repairing_a_corrupt_journal_loses_nothing() {
    repair_after_a_crash(corrupt_journal);
}

#[test]
fn repairing_a_corrupt_checkpoint_loses_nothing() {
    repair_after_a_crash(|dir| corrupt(&dir.join("start.checkpoint")));
}

/// Broker 2 has the records before 50. Broker 3 had all 70, and has lost some of the early ones.
fn with_a_damaged_last_leader(topics: &str) -> Site {
    let mut site = Site::start("");
    site.create(topics, &[3, 2], "--config=min.insync.replicas=1");
    site.produce(topics, 0..50);
    site.stop(&[2]);
    site.until_in_sync(topics, 1);
    site.produce(topics, 50..70);
    match topics {
        "journal" => site.kill(&[3]),
        _ => site.stop(&[3]),
    }
    topics.split(' ').for_each(|it| damage(&site, it));
    site.cluster.run(&[2, 3]);
    site
}

fn repair_as_logged(topics: &str) {
    let mut site = with_a_damaged_last_leader(topics);
    let advice = Vec::from_iter(
        topics
            .split(' ')
            .map(|it| site.until_logged(3, &format!("--partition {it}-0"))),
    );
    site.stop(&[3]);
    for line in &advice {
        site.run(&command_in(line, "log repair"));
    }
    site.cluster.run(&[3]);
    site.assert_all_hold(topics, &[3, 2], 0..70);
    assert!(!advice[0].contains("delete its topic"), "{advice:?}");
}

#[test]
fn repairing_the_only_complete_replica_loses_nothing_that_another_has() {
    repair_as_logged("oldest middle");
}

#[test]
fn repairing_the_only_complete_journal_loses_nothing_that_another_replica_has() {
    repair_as_logged("journal");
}

#[test]
fn an_unclean_election_past_a_damaged_replica_keeps_its_records_in_quarantine() {
    let site = with_a_damaged_last_leader("middle");
    let advice = site.until_printed("cluster describe", "no sound replica");
    site.repeat(&command_in(&advice, "topic elect"));
    site.until_in_sync("middle", 2);
    assert_eq!(site.empty_quarantine(3, "middle"), Vec::from_iter(0..70));
}

fn intact_records(site: &Site, topic: &str) -> Vec<u32> {
    let segments = with_extension(&site.folder(3, topic), "log");
    let bytes = Vec::from_iter(segments.iter().flat_map(|it| fs::read(it).unwrap()));
    numbers_in(&String::from_utf8_lossy(&bytes))
}

#[test]
fn repairing_the_only_replica_gives_up_only_what_is_unreadable() {
    let (mut site, topics) = (Site::start(""), "batch oldest middle last");
    site.create(topics, &[3], "");
    site.produce(topics, 0..70);
    site.stop(&[3]);
    let left = Vec::from_iter(topics.split(' ').map(|topic| {
        damage(&site, topic);
        (topic, intact_records(&site, topic))
    }));
    verify_and_repair(&site, 3);
    site.cluster.run(&[3]);
    for (topic, numbers) in left {
        assert_eq!(site.read(topic), numbers, "{topic}");
    }
}

/// Follows "Unreadable files" in the manual. Only a faulty device fails a read, so the second sector
/// already has the zeros that `dd` would put in its place.
fn copy_around_a_bad_sector(site: &Site, file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    bytes[4096..8192].fill(0);
    fs::write(file, bytes).unwrap();
    let manual = include_str!("../../../broker/docs/faults.md");
    let (_, section) = manual.split_once("## Unreadable files").unwrap();
    let (_, script) = section.split_once("```sh").unwrap();
    let script = (script.split_once("```").unwrap().0)
        .replace("bs=512", "bs=4096")
        .replace("FILE", file.to_str().unwrap());
    let mut shell = Command::new("sh");
    shell.current_dir(site.cluster.root_dir());
    let output = shell.args(["-ec", &script]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Scenario: the other replica of `orders` is away, and the operator does not wait for it.
#[test]
fn repairing_a_bad_sector_or_what_a_running_broker_cannot_gives_up_only_the_damage() {
    let mut site = Site::start("");
    site.create("orders", &[3, 2], "--config=min.insync.replicas=1");
    site.create("single sector", &[3], "");
    site.produce("orders single sector", 0..70);
    site.stop(&[2]);
    site.until_in_sync("orders", 1);
    site.stop(&[3]);
    let second_segment = |topic| with_extension(&site.folder(3, topic), "log").remove(1);
    corrupt(&second_segment("orders"));
    corrupt(&second_segment("single"));
    copy_around_a_bad_sector(&site, &second_segment("sector"));
    let left = ["single", "sector"].map(|it| (it, intact_records(&site, it)));
    site.run(&format!(
        "log repair {} --partition sector-0 --accept --apply",
        site.cluster.data_dir(3).display()
    ));

    site.cluster
        .spawn(3, &["--set", "log.scrub.interval.ms=200"]);
    site.cluster.wait_for(&[3]);
    let advice =
        ["orders", "single"].map(|it| site.until_logged(3, &format!("--partition {it}-0")));
    site.stop(&[3]);
    for line in advice {
        assert!(line.contains("the corruption is not repaired"), "{line}");
        site.run(&command_in(&line, "log repair"));
    }
    site.cluster.run(&[2]);
    site.cluster.run(&[3]);
    site.assert_all_hold("orders", &[3, 2], 0..70);
    for (topic, numbers) in left {
        assert_eq!(site.read(topic), numbers, "{topic}");
    }
}

#[test]
fn removing_a_damaged_partition_metadata_file_loses_nothing() {
    let mut site = Site::start("");
    site.create("orders", &[3], "");
    site.produce("orders", 0..30);
    site.stop(&[3]);
    let file = site.folder(3, "orders").join("partition.metadata");
    fs::write(&file, "version: 0\ntopic_id: ?\n").unwrap();
    site.cluster.run(&[3]);
    site.until_logged(3, "remove that file and restart the broker");
    fs::remove_file(file).unwrap();
    site.restart(3);
    site.assert_reads("orders", 0..30);
}

/// The error does not advise removing `partition.metadata`, but Kafka's operators do that.
#[test]
fn taking_over_another_topics_directory_replaces_no_record() {
    let mut site = Site::start("");
    site.create("orders other", &[3, 2, 1], "");
    site.produce("orders", 0..30);
    site.produce("other", 100..130);
    let [own, other] = ["orders", "other"].map(|it| site.folder(3, it));
    site.stop(&[3]);
    copy_folder(&other, &own);
    site.cluster.run(&[3]);
    site.until_logged(3, "belongs to topic id");
    site.assign("orders", &[3, 2, 1]);
    // This time the operator is faster than the broker, which has copied the replica by itself.
    site.stop(&[3]);
    copy_folder(&other, &own);
    fs::remove_file(own.join("partition.metadata")).unwrap();
    site.cluster.run(&[3]);
    site.assert_all_hold("orders", &[3, 2, 1], 0..30);
}

#[test]
fn a_topic_that_has_lost_a_partition_is_exported_before_it_is_deleted() {
    let mut site = Site::start("");
    site.create("folder", &[3], "");
    site.run("topic add-partitions folder --count 2");
    site.produce("folder", 0..20);
    let intact = site.read("folder -p 1");
    site.stop(&[3]);
    damage(&site, "folder");
    let verify = format!("log verify {}", site.cluster.data_dir(3).display());
    let advice = site.until_printed(&verify, "only then delete the topic");
    site.cluster.run(&[3]);
    let export = command_in(&advice, "consume").replace("TOPIC", "folder");
    let saved = numbers_in(&site.run(&export.replace("PARTITION", "1")));
    site.run("topic delete folder");
    assert!(!saved.is_empty());
    assert_eq!(saved, intact);
}

#[test]
fn moving_the_checksums_of_changed_headers_away_loses_nothing() {
    let mut site = Site::start("");
    site.create("orders", &[3, 2, 1], "");
    site.create("single", &[3], "");
    // The first batch needs an epoch that can be lowered.
    site.restart(3);
    site.until_in_sync("orders", 3);
    site.produce("orders single", 0..50);
    site.stop(&[3]);
    for topic in ["orders", "single"] {
        let segment = &with_extension(&site.folder(3, topic), "log")[0];
        let mut bytes = fs::read(segment).unwrap();
        bytes[15] -= 1;
        fs::write(segment, bytes).unwrap();
        let repair = format!(
            "log repair {} --partition {topic}-0 --apply",
            site.cluster.data_dir(3).display()
        );
        let advice = site.output(&repair).1;
        fs::rename(word_after(&advice, "by moving "), site.aside(topic)).unwrap();
        site.run(&command_in(&advice, "log repair"));
    }
    site.cluster.run(&[3]);
    site.assert_all_hold("orders single", &[3, 2, 1], 0..50);
}

#[test]
fn moving_another_topics_directory_away_loses_nothing() {
    let mut site = Site::start("");
    site.create("orders other", &[3], "");
    site.produce("other", 0..30);
    site.stop(&[3]);
    copy_folder(&site.folder(3, "other"), &site.folder(3, "orders"));
    site.cluster.run(&[3]);
    site.until_logged(3, "move it away");
    site.stop(&[3]);
    fs::rename(site.folder(3, "orders"), site.aside("away")).unwrap();
    site.cluster.run(&[3]);
    site.produce("orders", 100..105);
    site.assert_reads("orders", 100..105);
    site.assert_reads("other", 0..30);
}
