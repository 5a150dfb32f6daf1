//! The advice for metadata that is older than some records and topics.

use std::fs;

use super::metadata::{filled, on_directory};
use super::site::*;

/// Follows the advice for a topic that broker 3 holds and the metadata does not know.
fn write_again(site: &Site, topic: &str) {
    site.until_logged(3, "move its directories from `data` to `quarantine`");
    let quarantine = site.cluster.data_dir(3).join("quarantine");
    if site.folder(3, topic).exists() {
        fs::create_dir_all(&quarantine).unwrap();
        fs::rename(site.folder(3, topic), quarantine.join(format!("{topic}-0"))).unwrap();
    }
    let dump = format!("log dump --records {}/{topic}-0*", quarantine.display());
    let saved = numbers_in(&site.output(&dump).1);
    site.create(topic, &[3], "");
    site.produce(topic, saved);
}

#[test]
fn topics_that_old_metadata_lacks_are_written_again() {
    let mut site = filled();
    let metadata = site.cluster.data_dir(3).join("metadata");
    site.stop(&[3]);
    copy_folder(&metadata, &site.aside("old"));
    site.cluster.run(&[3]);
    site.create("taken later", &[3], "");
    site.produce("taken", 0..30);
    site.restart(3);
    site.produce("orders single later", 30..40);
    site.kill(&ALL);
    copy_folder(&site.folder(3, "taken"), &site.aside("taken"));
    copy_folder(&site.aside("old"), &metadata);
    on_directory(&site, "cluster recover", 3);
    for id in [1, 2] {
        on_directory(&site, "cluster recover --join", id);
    }
    site.cluster.run(&ALL);
    write_again(&site, "later");

    site.create("taken", &[3], "");
    site.stop(&[3]);
    copy_folder(&site.aside("taken"), &site.folder(3, "taken"));
    site.cluster.run(&[3]);
    site.until_logged(3, "belongs to topic id");
    let moved = site.aside("taken-0");
    fs::rename(site.folder(3, "taken"), &moved).unwrap();
    site.restart(3);
    let dump = format!("log dump --records {}", moved.display());
    site.produce("taken", numbers_in(&site.output(&dump).1));
    site.assert_reads("later", 30..40);
    site.assert_reads("single", 0..40);
    site.assert_all_hold("orders", &[3, 2, 1], 0..40);
    site.assert_reads("taken", 0..30);
}

#[test]
fn a_single_brokers_metadata_from_a_backup_keeps_newer_records_and_topics() {
    let mut site = Site::plan(&[3], "");
    let (dir, backup) = (site.cluster.data_dir(3), site.aside("backup"));
    site.cluster.run(&[3]);
    site.create("single", &[3], "");
    site.produce("single", 0..30);
    site.stop(&[3]);
    copy_folder(&dir, &backup);
    site.cluster.run(&[3]);
    site.create("later", &[3], "");
    site.produce("single later", 30..40);
    site.kill(&[3]);
    fs::remove_file(dir.join("metadata/snapshot")).unwrap();
    site.refusal_of(3, "restore `metadata` and run `corelog cluster recover`");
    site.until_printed(
        &format!("log verify {}", dir.display()),
        "needs `metadata` and `meta.properties` from a backup, and then `corelog cluster recover`",
    );
    copy_folder(&backup.join("metadata"), &dir.join("metadata"));
    fs::copy(backup.join("meta.properties"), dir.join("meta.properties")).unwrap();
    on_directory(&site, "cluster recover", 3);
    site.cluster.run(&[3]);
    // With the id of an earlier producer, these would be dropped as duplicates.
    site.produce("single", 40..45);
    write_again(&site, "later");
    site.restart(3);
    site.assert_reads("single", 0..45);
    site.assert_reads("later", 30..40);
}
