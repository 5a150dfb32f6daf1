//! Applications move, and not only topics: their groups come along, and what stays behind is named.

use corelog_client::{Admin, Offset, PartitionIndex, TopicPartition};
use corelog_harness::until;

use super::Site;
use crate::harness::Running;
use crate::harness::console::Console;

#[test]
fn a_promotion_brings_the_offsets_in_other_mirrors_and_names_the_groups_that_stay() {
    let (source, target) = (Site::with_topics(&["orders", "output"]), Site::start(&[]));
    let mut reader = Running::start(source.command("consume output -g forgotten -o beginning"));
    reader.next_line();
    let copier = target.mirror(&source, "");
    for topic in ["orders", "output"] {
        target.until_copied(&source, topic);
    }
    assert!(
        target
            .run("topic describe orders")
            .contains("a read-only mirror")
    );
    let console = Console::start(&target.broker.native().to_string(), &[]);
    console.until("topics/orders", |it| it["topic"]["mirror"] == true);
    drop(copier);
    source.commit("billing", 2);
    source.produce("orders", "c");
    source.commit("ahead", 3);

    let promote = format!("mirror promote output --idle=0s {}", source.as_source);
    let (code, printed) = target.output(&promote);
    assert_eq!(code, Some(1), "{printed}");
    assert!(printed.contains("forgotten reads output"), "{printed}");
    assert!(
        printed.contains("ahead is at 3 of orders-0 there, and at 2 here"),
        "{printed}"
    );
    assert_eq!(target.committed("billing"), Some(2));
    let _copier = target.mirror(&source, "");
    target.until("mirror status", 1, "get none of the new records: forgotten");
    reader.interrupt();
    reader.finish();
    target.until("mirror status", 0, "promoted");

    // A forgotten producer, which also creates the deleted topic again.
    source.produce("output", "c");
    target.fails(&promote, "the promoted topic lacks (1 in all)");
    source.run("topic delete output");
    target.until("mirror status", 0, "promoted");
    source.run("topic create output");
    source.produce("output", "x y");
    target.until("mirror status", 1, "the promoted topic lacks (2 in all)");
}

#[test]
fn a_share_group_has_its_start_offsets_and_settings_after_a_failover() {
    let (source, target) = (Site::with_topics(&["orders"]), Site::start(&[]));
    let setting = |site: &Site| site.run("config get --group workers share.isolation.level");
    source.run("config set --group workers share.isolation.level=read_committed");
    let partition = TopicPartition::new("orders", PartitionIndex::ZERO);
    source.runtime.block_on(async {
        let (admin, start) = (
            Admin::new(&source.config()).await.unwrap(),
            [(partition, Offset::new(1))],
        );
        admin
            .alter_share_group_offsets("workers", &start.into())
            .await
            .unwrap();
    });
    source.run("topic add-partitions orders --count 2");
    let copier = target.mirror(&source, "");
    target.until(
        &format!("mirror verify {}", source.as_source),
        0,
        "no problems",
    );
    until(|| setting(&target) == setting(&source));
    target.run("config set --group workers share.isolation.level=read_uncommitted");
    target.until(
        &format!("mirror verify {}", source.as_source),
        0,
        "workers has share.isolation.level=read_committed",
    );
    drop(copier);
    target.run("mirror failover --all --yes");
    let group = target.runtime.block_on(async {
        Admin::new(&target.config())
            .await
            .unwrap()
            .describe_share_group("workers")
            .await
    });
    let starts = group
        .unwrap()
        .offsets
        .into_values()
        .map(|it| it.start_offset.get());
    assert_eq!(Vec::from_iter(starts), [1, 0]);
}
