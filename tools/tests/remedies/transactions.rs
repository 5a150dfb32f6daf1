//! The aborts that `transaction find-hanging` and the console offer, and the remedies for a
//! `__transaction_state` that is not the cluster's own.

use std::fs;

use corelog_client::{Producer, ProducerRecord};

use super::damaged_logs::with_extension;
use super::site::*;
use crate::harness::begin_transaction;
use crate::harness::console::Console;

pub(super) fn begin(site: &Site, id: &str, number: u32) -> Producer {
    let value = value_of(number);
    let record = ProducerRecord::to("orders").value(value.as_str());
    site.runtime
        .block_on(begin_transaction(site.config(), id, [record]))
}

/// Scenario: the only replica of the coordinators' state is lost with its broker.
#[test]
fn aborting_what_hangs_spares_committed_and_running_transactions() {
    let mut site = Site::start("transaction.state.log.replication.factor = 1");
    site.create("orders", &ALL, "");
    site.runtime
        .block_on(begin(&site, "lost", 0).commit())
        .unwrap();
    site.run("topic reassign __transaction_state --replicas 3 --yes --watch");
    drop(begin(&site, "lost", 100));
    site.kill(&[3]);
    let advice = site.until_printed("cluster describe", "gives up what only it holds");
    site.run(&command_in(&advice, "broker remove"));
    let running = begin(&site, "running", 1);
    site.produce("orders", 2..5);

    let aborts = commands_in(&site.run("transaction find-hanging"), "transaction abort");
    let console = Console::start(&site.cluster.bootstrap(), &[]);
    console.until("transactions/hanging", |it| {
        it.to_string().contains(&aborts[0])
    });
    aborts.iter().for_each(|it| drop(site.run(it)));
    site.runtime.block_on(running.commit()).unwrap();
    site.until_described("orders", |it| {
        it["last_stable_offset"] == it["log_end_offset"]
    });
    site.assert_all_hold("orders", &[1, 2], 0..5);
}

#[test]
fn aborting_a_running_transaction_discards_only_its_records() {
    let site = Site::start("");
    site.create("orders", &ALL, "");
    site.runtime
        .block_on(begin(&site, "gone", 0).commit())
        .unwrap();
    let (gone, running) = (begin(&site, "gone", 100), begin(&site, "running", 1));
    site.produce("orders", 2..5);
    let (console, abort) = (
        Console::start(&site.cluster.bootstrap(), &[]),
        "transaction abort gone",
    );
    let advice = console.until("transactions", |it| it.to_string().contains(abort));
    site.run(&command_in(&advice.to_string(), abort));
    site.runtime.block_on(gone.commit()).unwrap_err();
    commit_and_find(&site, &running, 5);
}

fn commit_and_find(site: &Site, producer: &Producer, count: u32) {
    site.runtime.block_on(producer.commit()).unwrap();
    site.until_described("orders", |it| {
        it["last_stable_offset"] == it["log_end_offset"]
    });
    site.assert_all_hold("orders", &ALL, 0..count);
}

const STATE: &str = "__transaction_state";

/// Asks for a coordinator, and soon gives up.
const DESCRIBE: &str =
    "transaction describe any -X default.api.timeout.ms=1s -X request.timeout.ms=1s";

/// Only versions without transactions let a client take the name, so this renames a topic on disk.
#[test]
fn a_topic_with_the_name_of_the_transaction_log_is_saved_before_it_is_deleted() {
    // With the same length and CRC, all checksums in the metadata stay valid.
    let (mut site, twin) = (Site::start(""), "same-crc-000702yPI0");
    site.create(&format!("orders {twin}"), &ALL, "");
    site.produce(&format!("orders {twin}"), 0..10);
    site.kill(&ALL);
    for id in ALL {
        fs::rename(site.folder(id, twin), site.folder(id, STATE)).unwrap();
        for file in files_in(&site.cluster.data_dir(id).join("metadata")) {
            let mut bytes = fs::read(&file).unwrap();
            while let Some(at) = bytes
                .windows(twin.len())
                .position(|it| it == twin.as_bytes())
            {
                bytes[at..at + twin.len()].copy_from_slice(STATE.as_bytes());
            }
            fs::write(file, bytes).unwrap();
        }
    }
    site.cluster.run(&ALL);
    let advice = site.until_printed(DESCRIBE, "delete that topic");
    let saved = site.run(&command_in(&advice, "consume"));
    site.run(&format!("topic delete {STATE}"));
    assert_eq!(numbers_in(&saved), Vec::from_iter(0..10));
    commit_and_find(&site, &begin(&site, "any", 10), 11);
}

#[test]
fn moving_another_brokers_transactions_away_loses_nothing() {
    let mut site = Site::start("transaction.state.log.replication.factor = 1");
    site.create("orders", &ALL, "");
    site.produce("orders", 0..10);
    site.restart(3);
    let dir = site.cluster.data_dir(3);
    for index in 0..6 {
        let folder = dir.join(format!("data/{STATE}-{index}"));
        copy_folder(&site.folder(3, "orders"), &folder);
        fs::remove_file(folder.join("partition.metadata")).unwrap();
    }
    site.output(DESCRIBE);
    site.until_logged(3, "move the folder away and restart the broker");
    for index in 0..6 {
        let name = format!("{STATE}-{index}");
        fs::rename(dir.join("data").join(&name), site.aside(&name)).unwrap();
    }
    site.restart(3);
    site.repeat("transaction list");
    commit_and_find(&site, &begin(&site, "any", 10), 11);
}

/// Cuts broker 3's last segment to nothing, and returns what the repair prints.
fn repair_without_last_segment(site: &Site) -> String {
    let last = with_extension(&site.folder(3, "orders"), "log")
        .pop()
        .unwrap();
    fs::write(&last, &fs::read(&last).unwrap()[..30]).unwrap();
    site.run(&format!(
        "log repair {} --partition orders-0 --accept --apply",
        site.cluster.data_dir(3).display()
    ))
}

/// The repair writes a marker into a segment that it has emptied. The second time, nothing on its
/// broker knows the outcome, and it aborts a committed transaction.
#[test]
fn a_repair_that_ends_a_transaction_loses_nothing_even_if_it_guesses_wrong() {
    let mut site = Site::start("");
    site.create("orders", &ALL, "");
    let producer = begin(&site, "any", 0);
    site.produce("orders", 1..30);
    commit_and_find(&site, &producer, 30);
    site.stop(&[3]);
    repair_without_last_segment(&site);
    site.cluster.run(&[3]);
    site.assert_all_hold("orders", &ALL, 0..30);

    site.repeat(&format!(
        "topic reassign {STATE} --replicas 1,2 --yes --watch"
    ));
    // The checkpoint tells a commit from an abort only while the transaction index is intact.
    site.runtime
        .block_on(begin(&site, "aborted", 100).abort())
        .unwrap();
    let producer = begin(&site, "elsewhere", 30);
    site.produce("orders", 31..60);
    commit_and_find(&site, &producer, 60);
    site.stop(&[3]);
    for index in with_extension(&site.folder(3, "orders"), "txnindex") {
        fs::remove_file(index).unwrap();
    }
    let printed = repair_without_last_segment(&site);
    assert!(printed.contains("whose decision is not in"), "{printed}");
    site.cluster.run(&[3]);
    site.assert_all_hold("orders", &ALL, 0..60);
}
