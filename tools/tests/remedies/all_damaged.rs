//! What `log verify` advises when each replica has lost other records.

use std::fs;
use std::path::Path;

use corelog_harness::holds_in_time;

use super::damaged_logs::{verify_and_repair, with_extension};
use super::site::*;
use super::transactions::begin;

/// Damages another segment on each broker, and repairs them all before any broker starts.
fn damage_and_repair_all(site: &mut Site, damage: impl Fn(&Path)) {
    site.until_in_sync("orders", 3);
    site.stop(&ALL);
    for (index, id) in ALL.into_iter().enumerate() {
        damage(&with_extension(&site.folder(id, "orders"), "log")[index]);
        verify_and_repair(site, id);
    }
    site.cluster.run(&ALL);
}

#[test]
fn repaired_replicas_of_a_compacted_log_fill_each_others_gaps() {
    let mut site = Site::start("log.cleaner.enable = false");
    site.create("orders", &ALL, "--config=cleanup.policy=compact");
    site.produce("orders", 0..70);
    damage_and_repair_all(&mut site, corrupt);
    site.assert_all_hold("orders", &ALL, 0..70);
}

/// Transaction markers cannot be inserted, so two replicas are copied again from the third.
#[test]
fn what_no_repaired_replica_can_insert_comes_back_from_quarantine() {
    let mut site = Site::start("");
    site.create("orders", &ALL, "");
    for first in (0..70).step_by(5) {
        let producer = begin(&site, "any", first);
        site.runtime.block_on(producer.commit()).unwrap();
        site.produce("orders", first + 1..first + 5);
    }
    site.assert_all_hold("orders", &ALL, 0..70);
    damage_and_repair_all(&mut site, |it| fs::remove_file(it).unwrap());
    let (mut advice, mut copied) = (String::new(), Vec::new());
    let are_both_copied = holds_in_time(|| {
        advice = site.output("cluster describe").1;
        copied = ALL.to_vec();
        copied.retain(|id| advice.contains(&format!("broker {id} keeps directories")));
        copied.len() == 2
    });
    assert!(are_both_copied, "{advice}");
    site.until_in_sync("orders", 3);
    site.empty_quarantine(copied[0], "orders");
    let read = site.empty_quarantine(copied[1], "orders");
    assert_eq!(read, Vec::from_iter(0..70));
}
