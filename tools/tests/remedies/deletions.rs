//! The remedies that give up records or replicas on purpose. Nothing else may go.

use std::fs;
use std::os::unix::fs::symlink;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use corelog_harness::holds_in_time;

use super::site::*;
use crate::harness::console::Console;
use crate::harness::{Running, corelog};
use crate::small_disk::SmallDisk;

#[test]
fn making_room_on_a_full_disk_removes_only_what_was_chosen() {
    let Some(disk) = SmallDisk::mount(128) else {
        return;
    };
    let mut site = Site::plan(
        &ALL,
        "journal.file.bytes = '4 MiB'\nlog.retention.check.interval.ms = 50",
    );
    symlink(disk.path(), site.cluster.data_dir(3)).unwrap();
    site.cluster.run(&ALL);
    site.create("kept trimmed limited expired", &[3, 2, 1], "");
    site.create("moved large", &[3], "");
    site.produce("kept trimmed limited expired moved", 0..50);
    site.run("config set --topic large segment.bytes=1GiB max.message.bytes=1MiB");
    let lines = site.aside("lines");
    fs::write(&lines, ("v".repeat(500_000) + "\n").repeat(48)).unwrap();
    let fill = format!(
        "produce large -X compression.type=none < {}",
        lines.display()
    );
    site.run(&fill);
    disk.fill_but(0);
    let words = "delete topics or records";
    let is_full = || site.cluster.broker(3).health().body.contains(words);
    assert!(holds_in_time(|| {
        site.output(&format!(
            "{fill} -X delivery.timeout.ms=1s -X request.timeout.ms=500"
        ));
        is_full()
    }));
    site.until_logged(3, words);
    let words = "lower `retention.bytes` or `retention.ms`";
    let advice = site.until_printed("cluster describe", words);
    Console::start(&site.cluster.bootstrap(), &[])
        .until("overview", |it| it.to_string().contains(words));

    site.repeat("topic delete-records trimmed --before 19");
    site.repeat("config set --topic limited retention.bytes=20KiB");
    site.repeat("config set --topic expired retention.ms=1");
    site.repeat(&(command_in(&advice, "topic reassign") + " moved --replicas 1 --yes --watch"));
    site.repeat("topic delete large");
    assert!(holds_in_time(|| !is_full()));
    site.until_logged(3, "this broker can lead again");
    site.until_described("limited", |it| it["log_start_offset"] == 19);
    site.until_described("expired", |it| it["log_start_offset"] == 50);
    site.assert_all_hold("trimmed limited", &[3, 2, 1], 19..50);
    site.assert_all_hold("kept", &[3, 2, 1], 0..50);
    site.assert_reads("moved", 0..50);
}

/// Scenario: a move waits for broker 3, and the new replica on broker 2 is in sync. It then
/// accepts records that the original replica lacks.
#[test]
fn cancelling_a_move_keeps_what_only_the_new_replica_has() {
    let mut site = Site::plan(&[CONTROLLER], "");
    site.run_in_roles(&[CONTROLLER, 1, 2, 3]);
    site.create("orders", &[1], "--config=min.insync.replicas=1");
    site.produce("orders", 0..20);
    site.stop(&[3]);
    site.run("topic reassign orders --replicas 2,3 --yes");
    site.until_in_sync("orders", 2);
    site.stop(&[1]);
    site.produce("orders", 20..30);
    let advice = site.until_printed("cluster describe", "with --cancel gives them up");
    let cancel = command_in(&advice, "topic reassign`") + " --cancel";
    // The command waits, because the partition now has to move back.
    let mut command = corelog(&["-b", &site.cluster.bootstrap()]);
    command.args(cancel.split(' '));
    let _cancelling = Running::start(command);
    site.until_described("orders", |it| it["replicas"][0] == 1);
    site.assert_reads("orders", 0..30);
    site.run_in_roles(&[1]);
    site.until_described("orders", |it| {
        it["leader"] == 1 && it["replicas"][1].is_null()
    });
    site.assert_reads("orders", 0..30);
}

/// Kafka applies the broker's delay to every deleted topic. The operator then puts the directory
/// back, and creates the topic again.
#[test]
fn a_broker_that_missed_a_deletion_keeps_the_records_for_the_brokers_delay() {
    let mut site = Site::start("log.segment.delete.delay.ms = '2h'");
    site.create(
        "orders",
        &ALL,
        "--config=file.delete.delay.ms=0 --config=min.insync.replicas=3",
    );
    site.produce("orders", 0..30);
    site.kill(&[3]);
    site.repeat("topic delete orders");
    let started = SystemTime::now();
    site.cluster.run(&[3]);
    let kept = &files_in(&site.cluster.data_dir(3).join("deleted"))[0];
    let expiry = kept.extension().unwrap().to_str().unwrap().parse().unwrap();
    assert!(UNIX_EPOCH + Duration::from_secs(expiry) >= started + Duration::from_secs(7200));
    let dump = site.run(&format!("log dump --records {}", kept.display()));
    assert_eq!(numbers_in(&dump), Vec::from_iter(0..30));

    let (folder, aside) = (site.folder(3, "orders"), site.aside("orders-0"));
    fs::rename(kept.join("orders-0"), &folder).unwrap();
    // It may give up waiting for broker 3.
    site.output("topic create orders -p 1 --replication-factor 3");
    site.until_logged(3, "data/orders-0 back, move it out of the data directory");
    fs::rename(folder, &aside).unwrap();
    site.produce("orders", 100..105);
    site.assert_all_hold("orders", &[3, 2, 1], 100..105);
    let dump = site.run(&format!("log dump --records {}", aside.display()));
    assert_eq!(numbers_in(&dump), Vec::from_iter(0..30));
}
