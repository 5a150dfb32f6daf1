//! The remedies for lost or conflicting metadata.

use std::collections::BTreeSet;
use std::fs;

use super::site::*;

/// Broker 3 has the only replica of `single`.
pub(super) fn filled() -> Site {
    let site = Site::start("");
    site.create("orders", &[3, 2, 1], "");
    site.create("single", &[3], "");
    site.produce("orders single", 0..30);
    site
}

pub(super) fn on_directory(site: &Site, command: &str, id: i32) -> String {
    site.run(&format!(
        "{command} --data-dir {}",
        site.cluster.data_dir(id).display()
    ))
}

/// Recovers the quorum from broker 1 while the others are away, and returns the further advice.
fn recover(site: &mut Site) -> String {
    let advice = site.until_printed("cluster describe", "stop the others and see");
    site.kill(&[1]);
    let command = command_in(&advice, "cluster recover");
    let advice = on_directory(site, command.trim_end_matches("--help"), 1);
    site.cluster.run(&[1]);
    advice
}

#[test]
fn recovering_a_quorum_keeps_the_records_of_all_directories_that_are_left() {
    let mut site = filled();
    site.kill(&[2, 3]);
    site.cluster.wipe(2);
    let advice = recover(&mut site);
    // The advice goes through the brokers in order, so broker 3 is still away at first.
    site.until_printed("cluster describe", "broker 2 at");
    site.output(&command_in(&advice, "topic elect"));
    site.repeat(&command_in(&advice, "broker remove").replace("ID", "2"));
    let join = command_in(&advice, "cluster recover --join");
    site.run(&join.replace("DIR", site.cluster.data_dir(3).to_str().unwrap()));
    site.cluster.run(&[3]);
    site.assert_all_hold("orders", &[3, 1], 0..30);
    site.assert_reads("single", 0..30);
}

/// Scenario: the node that is left was down while records were written and a topic was created.
#[test]
fn a_node_that_a_recovery_left_out_joins_with_its_later_records() {
    let mut site = filled();
    site.kill(&[1]);
    site.produce("orders single", 30..40);
    site.create("later", &[3], "");
    site.produce("later", 0..30);
    // Large batches lie partly in their segment and partly in the journal.
    site.run("config set --topic later segment.bytes=1MiB max.message.bytes=1MiB");
    for numbers in [30..130, 130..133, 133..230] {
        let lines = site.aside("lines");
        fs::write(&lines, String::from_iter(numbers.map(value_of))).unwrap();
        site.run(&format!(
            "produce later -X compression.type=none < {}",
            lines.display()
        ));
    }
    site.kill(&[2, 3]);
    let advice = on_directory(&site, "cluster recover", 1);
    site.cluster.run(&[1]);
    site.until_printed(
        &command_in(&advice, "topic elect"),
        "orders-0 is led by broker 1",
    );
    site.cluster.spawn(3, &[]);
    let advice = site.until_logged(3, "cluster recover --join");
    site.kill(&[3]);
    on_directory(&site, &command_in(&advice, "cluster recover"), 3);
    site.cluster.run(&[3]);
    site.assert_reads("single", 0..40);
    site.until_in_sync("orders", 2);
    assert_eq!(site.empty_quarantine(3, "orders"), Vec::from_iter(0..40));
    site.create("later", &[1], "");
    assert_eq!(site.empty_quarantine(3, "later"), Vec::from_iter(0..230));
}

/// The latest Raft term in the directory of a node that is down.
fn term_of(site: &Site, id: i32) -> u64 {
    let plan = on_directory(site, "cluster recover --dry-run --format=json", id);
    word_after(&plan, "\"term\": ").parse().unwrap()
}

/// Scenario: brokers 2 and 3 commit changes while broker 1 is down. Broker 2's disk is then rolled
/// back, and it forms a quorum with broker 1 while broker 3 is away.
#[test]
fn a_node_whose_committed_metadata_the_quorum_has_lost_joins_with_its_later_records() {
    let mut site = filled();
    let (dir, backup) = (site.cluster.data_dir(2), site.aside("backup"));
    site.stop(&[2]);
    copy_folder(&dir, &backup);
    site.cluster.run(&[2]);
    site.until_in_sync("orders", 3);
    site.kill(&[1]);
    site.produce("orders single", 30..40);
    site.create("later", &[3], "");
    site.produce("later", 0..30);
    site.kill(&[2, 3]);
    copy_folder(&backup, &dir);
    // Broker 3 checks only the history of a controller with a later term. Each start adds a term.
    while term_of(&site, 1) < term_of(&site, 3) {
        site.cluster.run(&[1, 2]);
        site.kill(&[1, 2]);
    }
    site.cluster.run(&[1, 2]);
    site.cluster.spawn(3, &[]);
    let advice = site.until_logged(3, "To give up those changes");
    site.kill(&[3]);
    on_directory(&site, &command_in(&advice, "cluster recover"), 3);
    site.cluster.run(&[3]);
    site.assert_reads("single", 0..40);
    site.create("later", &[1], "");
    assert_eq!(site.empty_quarantine(3, "later"), Vec::from_iter(0..30));

    // The later records are in quarantine if another replica was elected before broker 3 returned.
    site.assign("orders", &[3, 2, 1]);
    let mut kept = BTreeSet::from_iter(site.read("orders"));
    for folder in files_in(&site.cluster.data_dir(3).join("quarantine")) {
        if folder
            .file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .starts_with("orders")
        {
            let dump = format!("log dump --records {}", folder.display());
            kept.extend(numbers_in(&site.output(&dump).1));
        }
    }
    assert_eq!(kept, BTreeSet::from_iter(0..40));
}

#[test]
fn a_directory_with_another_nodes_metadata_joins_with_its_partitions() {
    let mut site = filled();
    site.kill(&[2, 3]);
    let [other, own] = [2, 3].map(|it| site.cluster.data_dir(it).join("metadata"));
    copy_folder(&other, &own);
    site.cluster.run(&[2]);
    site.cluster.spawn(3, &[]);
    let advice = site.cluster.startup_failure_of(3).errors;
    on_directory(&site, &command_in(&advice, "cluster recover"), 3);
    site.cluster.run(&[3]);
    site.assert_all_hold("orders", &[3, 2, 1], 0..30);
    site.assert_reads("single", 0..30);
}

/// The cluster must not take the empty directory for the one that has a topic's only replica.
#[test]
fn moving_a_directory_away_to_start_empty_can_be_undone() {
    let mut site = Site::start("");
    site.create("single", &[3], "");
    site.produce("single", 0..30);
    site.stop(&[3]);
    let (dir, away) = (
        site.cluster.data_dir(3),
        site.cluster.root_dir().join("away"),
    );
    let checkpoint = dir.join("journal/start.checkpoint");
    let backup = fs::read(&checkpoint).unwrap();
    corrupt(&checkpoint);
    site.cluster.spawn(3, &[]);
    let advice = site.cluster.startup_failure_of(3).errors;
    assert!(
        advice.contains("move the directory away to start empty"),
        "{advice}"
    );
    fs::rename(&dir, &away).unwrap();
    site.cluster.spawn(3, &[]);
    site.until_logged(3, "holds the only complete replica");
    site.kill(&[3]);
    copy_folder(&away, &dir);
    fs::write(checkpoint, backup).unwrap();
    site.cluster.run(&[3]);
    site.assert_reads("single", 0..30);
}

#[test]
fn an_abandoned_node_that_returns_keeps_its_records_in_quarantine() {
    let mut site = filled();
    site.stop(&[3]);
    site.repeat("cluster voters remove 3");
    site.repeat("broker remove 3 --abandon-partitions");
    site.cluster.spawn(3, &[]);
    let advice = site.until_logged(3, "does not know this data directory");
    site.kill(&[3]);
    on_directory(&site, &command_in(&advice, "cluster recover"), 3);
    site.cluster.run(&[3]);
    site.until_logged(
        3,
        "delete them, unless its topic or some of its records are missing",
    );
    for topic in ["orders", "single"] {
        assert_eq!(site.empty_quarantine(3, topic), Vec::from_iter(0..30));
    }
}

#[test]
fn a_node_with_another_clusters_directory_joins_with_an_empty_one() {
    let mut site = Site::start("");
    site.create("orders", &[3, 2, 1], "");
    site.produce("orders", 0..30);
    site.stop(&[3]);
    let mut other = Site::plan(&[3], "");
    other.cluster.run(&[3]);
    other.create("foreign", &[3], "");
    other.produce("foreign", 100..130);
    other.stop(&[3]);
    copy_folder(&other.cluster.data_dir(3), &site.cluster.data_dir(3));
    site.cluster.spawn(3, &[]);
    site.until_logged(3, "an empty data directory, and keep the old directory");
    site.kill(&[3]);
    fs::rename(site.cluster.data_dir(3), site.aside("old")).unwrap();
    site.cluster.run(&[3]);
    site.assert_all_hold("orders", &[3, 2, 1], 0..30);
    let dump = format!(
        "log dump --records {}",
        site.aside("old/data/foreign-0").display()
    );
    assert_eq!(numbers_in(&site.run(&dump)), Vec::from_iter(100..130));
}

#[test]
fn a_node_without_its_snapshot_copies_the_metadata_or_starts_empty() {
    let mut site = filled();
    for id in [3, 2] {
        site.stop(&[id]);
        let dir = site.cluster.data_dir(id);
        fs::remove_file(dir.join("metadata/snapshot")).unwrap();
        site.cluster.list(&[id]);
        let advice = site.refusal_of(id, "list the others in `cluster.nodes`");
        site.cluster.list(&ALL);
        if id == 3 {
            site.cluster.run(&[id]);
            let advice = site.until_logged(id, "delete that directory once this node is serving");
            fs::remove_dir_all(dir.join(word_after(&advice, "path="))).unwrap();
            site.stop(&[id]);
        } else {
            assert!(
                advice.contains("an empty data directory, and lose the partitions of this one")
            );
            site.cluster.wipe(id);
        }
        site.cluster.run(&[id]);
        site.repeat("cluster health");
    }
    site.assert_all_hold("orders", &[3, 2, 1], 0..30);
    site.assert_reads("single", 0..30);
}

#[test]
fn a_node_that_the_cluster_has_forgotten_starts_empty_and_keeps_its_old_directory() {
    let mut site = filled();
    site.stop(&[3]);
    site.repeat("cluster voters remove 3");
    site.repeat("broker remove 3 --abandon-partitions");
    site.cluster.spawn(3, &[]);
    let advice = site.until_logged(3, "Start it with an empty directory");
    assert!(advice.contains("Keep this directory"), "{advice}");
    site.kill(&[3]);
    fs::rename(site.cluster.data_dir(3), site.aside("old")).unwrap();
    site.cluster.run(&[3]);
    site.assert_all_hold("orders", &[3, 2, 1], 0..30);
    let dump = format!(
        "log dump --records {}",
        site.aside("old/data/single-0").display()
    );
    assert_eq!(numbers_in(&site.run(&dump)), Vec::from_iter(0..30));
}

/// The message refers to the manual, whose steps these are.
#[test]
fn recovering_lost_controllers_from_a_brokers_copy_loses_nothing() {
    let mut site = Site::plan(&[CONTROLLER], "cluster.id = 'same'");
    let nodes = [CONTROLLER, 1, 2, 3];
    site.run_in_roles(&nodes);
    site.create("orders", &[3, 2, 1], "");
    site.create("single", &[3], "");
    site.produce("orders single", 0..30);
    site.kill(&[CONTROLLER]);
    site.cluster.wipe(CONTROLLER);
    site.run_in_roles(&[CONTROLLER]);
    let recover = command_in(&site.until_logged(3, "Lost controllers"), "cluster recover");
    site.kill(&nodes);
    let [copy, own] = [3, CONTROLLER].map(|it| site.cluster.data_dir(it).join("metadata"));
    copy_folder(&copy, &own);
    on_directory(&site, &recover, CONTROLLER);
    for id in ALL {
        on_directory(&site, "cluster recover --join", id);
    }
    site.run_in_roles(&nodes);
    site.assert_all_hold("orders", &[3, 2, 1], 0..30);
    site.assert_reads("single", 0..30);
}
