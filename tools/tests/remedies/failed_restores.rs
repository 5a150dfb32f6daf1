//! The remedies for a restore that fails or is incomplete, and for a backup without a topic.

use std::fs;
use std::path::PathBuf;

use corelog_harness::until;

use super::objects::{Store, back_up, free_disks};
use super::site::*;

fn restore(store: &Store, topic: &str, name: &str) -> String {
    format!("remote restore {} --topic {topic} --as {name}", store.url())
}

/// The manifests and the objects of `table`.
fn backup_files(store: &Store) -> (Vec<PathBuf>, Vec<PathBuf>) {
    let backup = files_in(&store.of_cluster().join("compacted")).remove(0);
    let files = files_in(&backup.join("0")).into_iter();
    files.partition(|it| it.extension().is_some_and(|it| it == "json"))
}

#[test]
fn copies_that_are_unfinished_unreadable_or_partial_go_without_their_source() {
    let (store, site) = Store::with_site();
    free_disks(&site);
    let (objects, elsewhere) = (store.objects(), site.cluster.root_dir().join("store"));
    let command = restore(&store, "orders", "copy");
    corrupt(&objects[1]);
    // Objects are checked on their way to a store of another name.
    let mount = site.cluster.root_dir().join("mount");
    std::os::unix::fs::symlink(store.path(""), &mount).unwrap();
    site.until_printed(
        &format!("{command} --to file://{}", mount.display()),
        "cannot read",
    );
    // This undoes it.
    corrupt(&objects[1]);
    let advice = site.until_printed("remote verify", "a restore has not finished");
    fs::remove_dir_all(store.path(word_after(&advice, "instead delete "))).unwrap();

    fs::create_dir(&elsewhere).unwrap();
    let misled = format!(
        "{command} --to file://{} -X default.api.timeout.ms=3s -X request.timeout.ms=3s",
        elsewhere.display()
    );
    site.until_printed(&misled, "delete it and restore it again");
    site.run("topic delete copy");
    site.run(&command);
    site.assert_all_hold("copy", &ALL, 0..80);

    fs::remove_file(&objects[3]).unwrap();
    let before = restore(&store, "orders", "before --before-gaps");
    site.until_printed(
        &before,
        "copy the store, remove the objects before them from the copy",
    );
    let copied = |file: &PathBuf| elsewhere.join(file.strip_prefix(store.path("")).unwrap());
    // The lease is being replaced all the time, and no restore reads it.
    let log = objects[0].ancestors().nth(2).unwrap().to_owned();
    copy_folder(&log, &copied(&log));
    objects[..3]
        .iter()
        .for_each(|it| fs::remove_file(copied(it)).unwrap());
    let url = copied(&store.of_cluster());
    site.run(&format!(
        "remote restore file://{} --topic orders --as after",
        url.display()
    ));
    site.assert_reads("before", 0..57);
    site.assert_reads("after", 76..80);
    site.assert_reads("orders --max-messages 57", 0..57);
}

#[test]
fn a_backup_outlasts_a_half_restored_topic_and_a_manifest_and_is_saved_before_it_goes() {
    let (store, site) = Store::with_site();
    site.run("config set --cluster remote.log.delete.delay.ms=3600000");
    back_up(&site, 0..1);
    back_up(&site, 1..2);
    let last = backup_files(&store).1.pop().unwrap();
    let command = restore(&store, "table", "copy");
    fs::remove_file(last).unwrap();
    site.until_printed(&command, "delete it, and run the command again");
    back_up(&site, 2..3);
    site.repeat("remote verify");
    site.run("topic delete copy");
    site.run(&command);
    site.assert_reads("copy", 0..3);

    // The leader has not yet deleted the manifest before the damaged one.
    let earlier = backup_files(&store).0.pop().unwrap();
    let bytes = fs::read(&earlier).unwrap();
    back_up(&site, 3..4);
    site.run("topic delete table");
    fs::write(earlier, bytes).unwrap();
    corrupt(backup_files(&store).0.last().unwrap());
    let command = restore(&store, "table", "older");
    let advice = site.until_printed(&command, "or move the file away");
    let manifest = store.path(word_after(&advice, "cannot read ").trim_end_matches(':'));
    fs::rename(&manifest, site.cluster.root_dir().join("manifest")).unwrap();
    site.run(&command);
    site.assert_reads("older", 0..3);
    fs::rename(site.cluster.root_dir().join("manifest"), &manifest).unwrap();
    // This undoes it.
    corrupt(&manifest);

    // A changed setting makes the controller write a snapshot.
    site.run("config set --cluster remote.log.delete.delay.ms=7200000");
    let advice = site.until_printed("remote verify", "its topic was deleted");
    site.run(&command_in(&advice, "remote restore"));
    fs::remove_dir_all(store.path(word_after(&advice, "only then delete "))).unwrap();
    site.assert_all_hold("table-saved", &ALL, 0..4);
    site.assert_reads("orders", 0..80);
}

#[test]
fn a_group_keeps_its_other_offsets_when_a_rehearsals_offsets_or_a_marker_are_deleted() {
    let (store, site) = Store::with_site();
    let commit = |offset: u32| {
        site.repeat(&format!(
            "group reset-offsets billing --topic orders --to-offset {offset} --execute"
        ));
    };
    let command = restore(&store, "orders", "copy");
    commit(10);
    site.until_printed(&format!("{command} --dry-run"), "billing");
    site.run(&command);
    commit(20);
    let advice = site.until_printed(&command, "was a rehearsal");
    site.run(&command_in(&advice, "group delete"));
    site.run(&command);

    // The coordinator may still be writing the last commit.
    let mut advice = String::new();
    until(|| {
        let _ = fs::remove_dir_all(store.of_cluster().join("groups"));
        advice = site.output("remote verify").1;
        advice.contains("To do without it")
    });
    fs::remove_file(store.path(word_after(&advice, "without it, delete "))).unwrap();
    site.run(&restore(&store, "orders", "second"));
    site.assert_reads("second", 0..80);
    site.assert_reads("copy --group billing", 20..80);
    site.assert_reads("orders --group billing", 20..80);
}
