//! What `remote verify` and a leader advise for damaged and missing objects.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use corelog_protocol::record::{BatchBuilder, patch_base_offset};
use corelog_protocol::{Compression, Offset, Timestamp};
use corelog_remote::{ObjectBuilder, ObjectName, Trailer};
use tempfile::TempDir;

use super::site::*;

pub(super) const TIERED: &str = "--config=remote.storage.enable=true";

pub(super) struct Store(TempDir);

impl Store {
    /// A cluster whose topic `orders` has 80 records in the store. Four objects hold 19 each.
    pub(super) fn with_site() -> (Self, Site) {
        let store = Self(TempDir::new().unwrap());
        let site = Site::start(&format!(
            "remote.log.storage.url = \"file://{}\"
             remote.backup.topics = \"table\"
             remote.copy.max.lag.ms = -1
             remote.log.delete.delay.ms = 0
             log.retention.check.interval.ms = 100",
            store.0.path().display()
        ));
        site.create("orders", &ALL, TIERED);
        site.produce("orders", 0..79);
        site.until_described("orders", |it| it["tiers"]["remote_end_offset"] == 76);
        site.run("config set --cluster remote.copy.max.lag.ms=1");
        upload(&site, "orders", 79..80);
        (store, site)
    }

    pub(super) fn path(&self, key: &str) -> PathBuf {
        self.0.path().join(key)
    }

    pub(super) fn of_cluster(&self) -> PathBuf {
        files_in(self.0.path()).remove(0)
    }

    pub(super) fn url(&self) -> String {
        format!("file://{}", self.of_cluster().display())
    }

    pub(super) fn objects(&self) -> Vec<PathBuf> {
        let mut logs = files_in(&self.of_cluster()).into_iter();
        files_in(
            &logs
                .find(|it| it.file_stem().unwrap() == "orders")
                .unwrap()
                .join("0"),
        )
    }
}

/// Produces, and waits until the records are in the store.
pub(super) fn upload(site: &Site, topics: &str, numbers: Range<u32>) {
    let end = numbers.end;
    site.produce(topics, numbers);
    site.until_described(topics, |it| it["tiers"]["remote_end_offset"] == end);
}

/// Creates the compacted topic `table`, or adds to it, and waits for its backup.
pub(super) fn back_up(site: &Site, numbers: Range<u32>) {
    site.run("topic create table -p 1 --config=cleanup.policy=compact --if-not-exists");
    let end = format!("\"end_offset\": {}\n", numbers.end);
    site.produce("table", numbers);
    site.until_printed("remote list --topic table --format=json", &end);
}

const FREE_DISKS: &str = "config set --topic orders local.retention.bytes=1";

pub(super) fn free_disks(site: &Site) {
    site.run(FREE_DISKS);
    for id in ALL {
        let last_uploaded = site.folder(id, "orders").join(format!("{:020}.log", 57));
        corelog_harness::until(|| !last_uploaded.exists());
    }
}

fn write_truncated(from: &Path, to: &Path) {
    fs::write(to, &fs::read(from).unwrap()[..10_000]).unwrap();
}

fn name_of(object: &Path) -> ObjectName {
    ObjectName::parse(object.file_name().unwrap().to_str().unwrap()).unwrap()
}

/// Writes an object of several pieces, which begins where `first` does.
fn write_beside(first: &Path, batches: impl Iterator<Item = Vec<u8>>) -> PathBuf {
    let name = name_of(first);
    let mut builder =
        ObjectBuilder::new(name.base_offset, name.leader_epoch).with_limits(usize::MAX, 4096);
    for batch in batches {
        builder.push(&batch).unwrap();
    }
    let built = builder.finish([]).unwrap();
    let path = first.with_file_name(built.object.name.to_string());
    fs::write(&path, built.chunks.concat()).unwrap();
    path
}

/// Scenario: the trailers and the last batches are intact, so no listing finds the damage.
#[test]
fn the_sources_serve_in_place_of_merged_objects_with_damaged_bodies() {
    let (store, mut site) = Store::with_site();
    free_disks(&site);
    for sources in store.objects()[..4].chunks(2) {
        let batches = sources.iter().map(|source| {
            let bytes = fs::read(source).unwrap();
            let trailer = Trailer::verify_object(&bytes, name_of(source)).unwrap();
            bytes[..trailer.pieces().last().unwrap().bytes.end as usize].to_vec()
        });
        corrupt(&write_beside(&sources[0], batches));
    }
    site.assign("orders", &[2, 3, 1]);
    let leader = site.cluster.broker(2);
    corelog_harness::until(|| {
        leader.metrics().total("corelog_remote_delete_errors_total") >= 2.0
            && !leader.health().body.contains("Delete nothing")
    });
    site.assert_reads("orders", 0..80);
    assert_eq!(
        leader.metrics().total("corelog_remote_fetch_errors_total"),
        0.0
    );

    // With this leader, a consumer meets the damage before any sweep does.
    site.stop(&[3]);
    site.cluster
        .spawn(3, &["--set", "log.retention.check.interval.ms=86400000"]);
    site.cluster.wait_for(&[3]);
    site.assign("orders", &[3, 1, 2]);
    site.assert_reads("orders", 0..80);
}

#[test]
fn moving_another_clusters_object_away_makes_all_records_readable() {
    let (store, site) = Store::with_site();
    free_disks(&site);
    let own = &store.objects()[1];
    let batches = (19..38).map(|offset| {
        let mut batch = BatchBuilder::new(Compression::None, 0);
        batch
            .append(Timestamp::now(), None, Some(b"other"), &[])
            .unwrap();
        let mut batch = batch.finish(None).to_vec();
        patch_base_offset(&mut batch, Offset::new(offset), name_of(own).leader_epoch);
        batch
    });
    let foreign = write_beside(own, batches);
    site.assign("orders", &[2, 3, 1]);
    site.until_logged(
        2,
        "move those of another cluster out of the store, and keep them",
    );
    fs::rename(foreign, site.cluster.root_dir().join("foreign")).unwrap();
    site.assert_all_hold("orders", &[2, 3, 1], 0..80);
}

#[test]
fn refused_changes_of_tiering_cost_only_the_records_that_they_name() {
    let (_store, site) = Store::with_site();
    let settings_in = |advice: &str| {
        Vec::from_iter(
            advice
                .split('`')
                .filter(|it| it.contains('='))
                .map(str::to_owned),
        )
    };
    site.create(
        "prices",
        &ALL,
        "--config=cleanup.policy=compact --config=retention.ms=1 --config=retention.bytes=1",
    );
    site.produce("prices", 0..30);
    let on = "config set --topic prices remote.storage.enable=true";
    let advice = site.until_printed(on, "set its `cleanup.policy` to `delete`");
    site.run(&format!(
        "{on} cleanup.policy=delete {}",
        settings_in(&advice).join(" ")
    ));
    upload(&site, "prices", 30..31);

    free_disks(&site);
    let off = "config set --topic orders remote.storage.enable=false";
    let advice = site.until_printed(off, "deletes the records in the object store");
    site.run(&format!("{off} {}", settings_in(&advice)[0]));
    site.assert_all_hold("orders", &ALL, 76..80);
    site.assert_reads("prices", 0..31);
}

/// Scenario: the store has truncated a merged object, so the leader has kept its sources.
#[test]
fn a_truncated_merged_object_calls_for_no_deletion_and_is_not_restored() {
    let (store, site) = Store::with_site();
    free_disks(&site);
    let objects = store.objects();
    let [first, last] = [1, 2].map(|it| {
        objects[it]
            .file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .split_once('-')
            .unwrap()
    });
    let name = format!("{}-{}", first.0, last.1);
    write_truncated(&objects[1], &objects[1].with_file_name(&name));

    for url in ["", &store.url()] {
        let printed = site.run(&format!("remote verify {url}"));
        assert!(
            printed.contains(&name) && !printed.contains("delete"),
            "{printed}"
        );
    }
    site.run(&format!(
        "remote restore {} --topic orders --as copy",
        store.url()
    ));
    site.assert_reads("copy", 0..80);
    site.assert_all_hold("orders", &[2, 3, 1], 0..80);

    corrupt(&objects[2]);
    let (is_intact, printed) = site.output("remote verify");
    assert!(
        !is_intact && printed.contains("offsets 38 to 56"),
        "{printed}"
    );
}

#[test]
fn a_group_skips_a_lost_object_and_the_records_before_it_stay() {
    let (store, site) = Store::with_site();
    free_disks(&site);
    fs::remove_file(&store.objects()[1]).unwrap();
    site.assign("orders", &[2, 3, 1]);
    for (group, advice) in [
        ("verified", site.output("remote verify").1),
        ("logged", site.until_logged(2, "the store lacks offsets")),
    ] {
        for command in commands_in(&advice, "") {
            site.run(
                &command
                    .replace("GROUP", group)
                    .replace("TOPIC:PARTITION", "orders:0"),
            );
        }
        site.assert_reads(&format!("orders --group {group}"), 38..80);
    }
    site.assert_reads("orders --max-messages 19", 0..19);
}

#[test]
fn damaged_objects_that_are_moved_away_are_uploaded_again() {
    let (store, site) = Store::with_site();
    let move_away = |file: &Path| fs::rename(file, site.cluster.root_dir().join("aside")).unwrap();
    let object = &store.objects()[1];
    write_truncated(object, object);
    site.run(FREE_DISKS);
    site.until_printed("remote verify", "move it out of the store");
    let advice = site.until_reported("move it out of the store");
    move_away(&store.path(word_after(&advice, "stay on the disk: ")));
    free_disks(&site);
    site.assert_reads("orders", 0..80);

    back_up(&site, 0..1);
    let backup = files_in(&store.of_cluster().join("compacted")).remove(0);
    let mut files = files_in(&backup.join("0")).into_iter();
    let object = files.find(|it| it.extension().unwrap() != "json").unwrap();
    corrupt(&object);
    site.until_printed("remote verify", "move the damaged objects out of");
    move_away(&object);
    back_up(&site, 1..5);
    site.repeat("remote verify");
    site.run(&format!(
        "remote restore {} --topic table --as copy",
        store.url()
    ));
    site.assert_reads("copy", 0..5);
}
