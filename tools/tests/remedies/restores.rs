//! The remedies for a store that has more than its cluster.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use corelog_protocol::Offset;
use corelog_remote::ClusterSnapshot;

use super::damaged_logs::with_extension;
use super::objects::{Store, TIERED, back_up, free_disks, upload};
use super::site::*;
use crate::prerequisites::run_or_skip;

/// All brokers are down, and have returned to a backup. Since that, the store has got the records of
/// `orders` up to 90, those of `table` up to 5, and the topic `unknown`.
fn gone_back() -> (Store, Site) {
    let (store, mut site) = Store::with_site();
    free_disks(&site);
    back_up(&site, 0..2);
    let dirs = ALL.map(|it| site.cluster.data_dir(it));
    site.kill(&ALL);
    dirs.iter()
        .for_each(|it| copy_folder(it, &it.with_extension("backup")));
    site.cluster.run(&ALL);
    upload(&site, "orders", 80..89);
    upload(&site, "orders", 89..90);
    back_up(&site, 2..5);
    site.create("unknown", &ALL, TIERED);
    upload(&site, "unknown", 0..3);
    site.until_printed(
        &format!("remote list {} --topic unknown", store.url()),
        "current",
    );
    go_back(&mut site);
    (store, site)
}

fn go_back(site: &mut Site) {
    site.kill(&ALL);
    for dir in ALL.map(|it| site.cluster.data_dir(it)) {
        copy_folder(&dir.with_extension("backup"), &dir);
    }
}

/// Follows the advice to fork, and leaves the brokers running on the copy of the bucket.
fn fork(store: &Store, site: &mut Site) {
    site.cluster.run(&ALL);
    site.until_reported("To fork");
    site.stop(&ALL);
    let bucket = site.aside("bucket");
    copy_folder(&store.path(""), &bucket);
    let url = format!("remote.log.storage.url=file://{}", bucket.display());
    for id in ALL {
        site.cluster.spawn(id, &["--set", &url]);
    }
    site.cluster.wait_for(&ALL);
    site.run(&command_in(&site.until_reported("To fork"), "config set"));
    upload(site, "orders", 80..85);
    site.assert_reads("orders", 0..85);
}

fn save(store: &Store, site: &Site, advice: &str, topic: &str) {
    let restore = command_in(advice, "remote restore");
    site.run(&restore.replace("TOPIC", topic).replace("URL", &store.url()));
}

/// A fork comes first, and must leave all later records in the original bucket.
#[test]
fn a_takeover_and_the_deletion_of_an_unknown_log_follow_the_saving_of_their_records() {
    let (store, mut site) = gone_back();
    fork(&store, &mut site);
    go_back(&mut site);
    site.cluster.run(&ALL);
    let advice = site.until_reported("To take over");
    save(&store, &site, &advice, "orders");
    save(&store, &site, &advice, "table");
    site.run(&command_in(&advice, "config set"));
    upload(&site, "orders", 80..85);

    let advice = site.until_printed("remote verify", "does not know this log");
    site.run(&command_in(&advice, "remote restore"));
    fs::remove_dir_all(store.path(word_after(&advice, "uses it, delete "))).unwrap();
    site.assert_reads("orders", 0..85);
    site.assert_reads("orders-later", 0..90);
    site.assert_reads("table-later", 0..5);
    site.assert_reads("unknown-saved", 0..3);
}

/// Files that the store refuses to delete until this is dropped.
struct Undeletable(Vec<PathBuf>);

impl Undeletable {
    fn new(files: Vec<PathBuf>) -> Option<Self> {
        run_or_skip(Command::new("chattr").arg("+i").args(&files)).map(|()| Self(files))
    }
}

impl Drop for Undeletable {
    fn drop(&mut self) {
        drop(Command::new("chattr").arg("-i").args(&self.0).status());
    }
}

#[test]
fn what_a_takeover_may_not_delete_is_moved_away_or_deleted_later() {
    let (store, mut site) = gone_back();
    let backup = files_in(&store.of_cluster().join("compacted")).remove(0);
    let others = files_in(&backup.join("0"));
    let lease = with_extension(&store.of_cluster().join("lease"), "json").remove(0);
    let marker = lease.with_extension("conflict");
    fs::copy(lease, &marker).unwrap();
    let Some(refusal) = Undeletable::new(others.clone()) else {
        return;
    };
    let marker_refusal = Undeletable::new(vec![marker.clone()]).unwrap();
    site.cluster.run(&ALL);
    let advice = site.until_reported("To take over");
    save(&store, &site, &advice, "orders");
    save(&store, &site, &advice, "table");
    site.run(&command_in(&advice, "config set"));
    let logs = || ALL.map(|it| site.cluster.broker(it).stderr_text()).concat();
    let words = "move the other cluster's files below ";
    assert_eq!(
        store.path(word_after(&line_with(words, logs), words)),
        backup
    );
    drop(refusal);
    for file in others {
        let aside = site.aside(file.file_name().unwrap().to_str().unwrap());
        // The leader may be faster, now that it may delete.
        assert!(fs::rename(&file, aside).is_ok() || !file.exists());
    }
    let key = marker.strip_prefix(store.path("")).unwrap();
    site.until_reported(&format!("let the brokers delete {}", key.display()));
    drop(marker_refusal);
    corelog_harness::until(|| !marker.exists());
    upload(&site, "orders", 80..85);
    back_up(&site, 2..4);
    site.repeat(&format!(
        "remote restore {} --topic table --as copy",
        store.url()
    ));
    site.assert_reads("copy", 0..4);
    site.assert_reads("orders", 0..85);
    site.assert_reads("orders-later", 0..90);
    site.assert_reads("table-later", 0..5);
}

/// Starts a cluster that no lease tells that it has gone back, and gives it records to upload.
fn start_without_lease(store: &Store, site: &mut Site) {
    fs::remove_dir_all(store.of_cluster().join("lease")).unwrap();
    site.cluster.run(&ALL);
    // Each broker shows only its oldest trouble, and the controller has one of its own.
    let described = site.until_printed("cluster describe --format=json", "\"controller\": ");
    let mut order = ALL;
    order.rotate_left(word_after(&described, "\"controller\": ").parse().unwrap());
    site.assign("orders", &order);
    order.rotate_left(1);
    site.assign("table", &order);
    site.produce("orders", 80..85);
}

#[test]
fn later_objects_and_backups_are_saved_before_they_are_dropped() {
    let (store, mut site) = gone_back();
    start_without_lease(&store, &mut site);
    let advice = site.until_reported("switch the topic's tiering off and on");
    save(&store, &site, &advice, "orders");
    site.run(
        "config set --topic orders remote.storage.enable=false remote.log.delete.on.disable=true",
    );
    site.run("config set --topic orders remote.storage.enable=true");
    site.until_described("orders", |it| it["tiers"]["remote_end_offset"] == 85);

    let advice = site.until_reported("its backup has records that the log lacks");
    save(&store, &site, &advice, "table");
    fs::remove_dir_all(store.path(word_after(&advice, "and then delete "))).unwrap();
    site.assert_reads("orders", 76..85);
    site.assert_reads("orders-later", 0..90);
    site.assert_reads("table-later", 0..5);
}

/// Scenario: the cluster has once run from an even older backup, and has left the last snapshot.
#[test]
fn later_snapshots_are_moved_away_once_the_tiered_topics_are_saved() {
    let (store, mut site) = gone_back();
    let files = files_in(&store.of_cluster().join("cluster"));
    let mut snapshots = files.iter().rev().filter_map(|file| {
        let key = file.strip_prefix(store.path("")).unwrap().to_str().unwrap();
        ClusterSnapshot::parse(&fs::read(file).ok()?, key).ok()
    });
    let mut last = snapshots.next().unwrap();
    let mut later = vec![last.key()];
    last.metadata_offset += 1_000_000;
    last.topics[0]
        .ranges
        .values_mut()
        .for_each(|it| it.end = Offset::new(76));
    fs::write(store.path(&last.key()), last.encode()).unwrap();
    start_without_lease(&store, &mut site);
    site.until_reported("has records of leader epoch");

    let advice = site.until_reported("move the snapshots of later offsets out");
    save(&store, &site, &advice, "orders");
    later.push(word_after(&advice, "later metadata offset, ").replace(':', ""));
    for key in later {
        fs::rename(
            store.path(&key),
            site.cluster.root_dir().join(key.replace('/', "-")),
        )
        .unwrap();
    }
    site.assign("orders", &[2, 3, 1]);
    site.assert_all_hold("orders", &ALL, 0..85);
    site.assert_reads("orders-later", 0..90);
    save(&store, &site, &advice, "unknown");
    site.assert_reads("unknown-later", 0..3);
}

#[test]
fn moving_a_damaged_unrecorded_object_away_spares_those_before_it() {
    let (store, mut site) = gone_back();
    corrupt(store.objects().last().unwrap());
    let dirs = ALL.map(|it| format!("--data-dir {}", site.cluster.data_dir(it).display()));
    site.run(&format!("cluster recover {}", dirs.join(" ")));
    start_without_lease(&store, &mut site);
    // A leader reads the object only if its log is as long.
    site.produce("orders", 85..90);
    let advice = site.until_reported("move it out of the store and keep it");
    let object = store.path(word_after(&advice, "is not uploaded: "));
    fs::rename(object, site.cluster.root_dir().join("damaged")).unwrap();
    save(
        &store,
        &site,
        &site.until_reported("has records of leader epoch"),
        "orders",
    );
    site.assert_reads("orders-later", 0..89);
    site.assert_reads("orders", 0..90);
}

#[test]
fn a_rehearsals_topic_is_deleted_and_restored_again() {
    let (store, site) = Store::with_site();
    let restore = format!("remote restore {} --topic orders --as copy", store.url());
    site.run(&restore);
    upload(&site, "orders", 80..85);
    site.run(&command_in(&site.output(&restore).1, "topic delete"));
    site.run(&restore);
    site.assert_all_hold("copy", &ALL, 0..85);
}

#[test]
fn a_restore_without_a_damaged_object_has_all_other_records() {
    let (store, mut old) = Store::with_site();
    old.kill(&ALL);
    corrupt(&store.objects()[0]);
    let (_own, site) = Store::with_site();
    let restore = format!("remote restore {} --topic orders --as copy", store.url());
    let advice = site.until_printed(&restore, "move it away to restore without it");
    let object = word_after(&advice, "cannot read ").trim_end_matches(':');
    fs::rename(store.path(object), site.cluster.root_dir().join("aside")).unwrap();
    site.run(&format!("{restore} --after-gaps"));
    site.assert_reads("copy", 19..80);
}

#[test]
fn deleting_an_earlier_clusters_settings_leaves_its_records() {
    let (store, mut site) = Store::with_site();
    let id = format!(
        "cluster.id={}",
        store.of_cluster().file_name().unwrap().display()
    );
    site.until_printed(&format!("remote list {}", store.url()), "current");
    site.kill(&ALL);
    for broker in ALL {
        site.cluster.wipe(broker);
        site.cluster.spawn(broker, &["--set", &id]);
    }
    site.cluster.wait_for(&ALL);
    site.create("new", &ALL, TIERED);
    let advice = site.until_reported("belongs to an earlier cluster");
    for words in ["restored, delete ", "/cluster and "] {
        let folder = store.path(word_after(&advice, words));
        if folder.exists() {
            fs::remove_dir_all(folder).unwrap();
        }
    }
    site.repeat(&format!("remote restore {} --topic orders", store.url()));
    site.assert_reads("orders", 0..80);
}
