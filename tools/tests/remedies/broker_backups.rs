//! The advice to restore from a backup of a data directory. Each backup is older than some records.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::damaged_logs::{damage, with_extension};
use super::metadata::{filled, on_directory};
use super::site::*;

fn back_up(site: &mut Site) -> PathBuf {
    site.stop(&[3]);
    copy_folder(&site.cluster.data_dir(3), &site.aside("backup"));
    site.cluster.run(&[3]);
    site.aside("backup")
}

#[test]
fn restoring_segments_keeps_the_records_that_are_newer_than_the_backup() {
    let (mut site, topics) = (Site::start(""), "middle shortened folder");
    site.create(topics, &[3], "");
    site.produce(topics, 0..50);
    let (backup, dir) = (back_up(&mut site), site.cluster.data_dir(3));
    site.produce("middle shortened", 50..70);
    site.stop(&[3]);
    topics.split(' ').for_each(|it| damage(&site, it));
    let words = "restore it from a backup (only the lost or damaged segments";
    site.until_printed(&format!("log repair {}", dir.display()), words);
    site.until_printed(
        &format!("log verify {}", dir.display()),
        "restore its directory from a backup",
    );
    copy_folder(&backup.join("data/folder-0"), &site.folder(3, "folder"));
    site.cluster.run(&[3]);
    site.until_logged(3, words);
    site.stop(&[3]);
    for name in ["data/middle-0", "data/shortened-0"] {
        let saved = &with_extension(&backup.join(name), "log")[1];
        fs::copy(saved, dir.join(saved.strip_prefix(&backup).unwrap())).unwrap();
    }
    site.cluster.run(&[3]);
    site.assert_reads("middle", 0..70);
    site.assert_reads("shortened", 0..70);
    site.assert_reads("folder", 0..50);
}

/// `lose` damages `names` in the data directory, and returns the advice.
fn restore_beside_newer_segments(names: &[&str], lose: impl Fn(&mut Site, &Path) -> String) {
    let mut site = Site::start("");
    site.create("single", &[3], "");
    site.produce("single", 0..30);
    // With idle runs around the backup, no journal shows that it is old.
    site.restart(3);
    let (backup, dir) = (back_up(&mut site), site.cluster.data_dir(3));
    site.produce("single", 30..35);
    site.restart(3);
    site.stop(&[3]);
    let (advice, copy) = (lose(&mut site, &dir), site.aside("copy"));
    assert!(advice.contains("Copy the directory first"), "{advice}");
    copy_folder(&dir, &copy);
    for name in names {
        fs::rename(backup.join(name), dir.join(name)).unwrap();
    }
    site.cluster.run(&[3]);
    let dump = command_in(&advice, "log dump").replace("COPY", copy.to_str().unwrap());
    let saved = BTreeSet::from_iter(numbers_in(&site.output(&dump).1));
    site.produce("single", &saved - &BTreeSet::from_iter(site.read("single")));
    site.assert_reads("single", 0..35);
}

#[test]
fn newer_records_are_saved_before_a_checkpoint_is_restored() {
    let name = "journal/start.checkpoint";
    restore_beside_newer_segments(&[name], |site, dir| {
        corrupt(&dir.join(name));
        site.refusal_of(3, "Copy the directory first");
        site.output(&format!("log repair {}", dir.display())).1
    });
}

#[test]
fn newer_records_are_saved_before_the_journal_and_the_metadata_are_restored() {
    let names = ["journal", "metadata", "meta.properties"];
    restore_beside_newer_segments(&names, |site, dir| {
        for name in names {
            fs::rename(dir.join(name), site.aside(name)).unwrap();
        }
        site.refusal_of(3, "so restore them")
    });
}

#[test]
fn what_was_written_to_an_old_copy_is_saved_before_a_newer_one_is_restored() {
    let mut site = filled();
    let (backup, dir) = (back_up(&mut site), site.cluster.data_dir(3));
    site.produce("orders single", 30..40);
    site.stop(&[3]);
    fs::rename(&dir, site.aside("newer")).unwrap();
    fs::rename(backup, &dir).unwrap();
    site.cluster.run(&[3]);
    let advice = site.until_reported("stop the broker and restore that");
    site.produce("orders single", 40..45);
    let saved = site.run(&command_in(&advice, "consume").replace("TOPIC", "single"));
    site.stop(&[3]);
    copy_folder(&site.aside("newer"), &dir);
    site.cluster.run(&[3]);
    site.produce("single", numbers_in(&saved).split_off(30));
    site.assert_reads("single", 0..45);
    site.assert_all_hold("orders", &[3, 2, 1], 0..45);
}

#[test]
fn restoring_the_metadata_that_all_nodes_have_lost_keeps_newer_records_and_topics() {
    let mut site = filled();
    let backup = back_up(&mut site);
    site.create("later", &[2], "");
    site.produce("orders single later", 30..40);
    site.kill(&ALL);
    for id in ALL {
        fs::remove_dir_all(site.cluster.data_dir(id).join("metadata")).unwrap();
    }
    site.cluster.spawn(3, &[]);
    let advice = site.until_logged(3, "restore `metadata` from a backup");
    site.kill(&[3]);
    copy_folder(
        &backup.join("metadata"),
        &site.cluster.data_dir(3).join("metadata"),
    );
    on_directory(&site, &command_in(&advice, "cluster recover"), 3);
    site.cluster.run(&ALL);
    site.assert_all_hold("orders", &[3, 2, 1], 0..40);
    site.assert_reads("single", 0..40);
    site.until_logged(2, "recreate the topic and write its records again");
    site.create("later", &[1], "");
    assert_eq!(site.empty_quarantine(2, "later"), Vec::from_iter(30..40));
}
