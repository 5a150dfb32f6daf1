//! Share groups in `corelog group`, `corelog config` and the console. Only Kafka's clients can be
//! members, so `tools/conformance` has the checks with members.

use serde_json::json;

use super::{Fixture, of_partitions, stderr};
use crate::harness::assert_rejected;
use crate::harness::console::Console;

/// Has the consumer group `billing`, and the share group `auditors` with two unfinished records.
fn shop() -> Fixture {
    let shop = Fixture::open();
    shop.order("0", &["apples", "pears", "plums"]);
    says(
        &shop,
        "group reset-offsets billing --topic orders --to-latest --execute",
    );
    says(
        &shop,
        "group reset-offsets auditors --share --topic orders --to-offset 1 --execute",
    );
    shop
}

/// The command's output, with single spaces.
fn says(shop: &Fixture, command: &str) -> String {
    let printed = shop.broker.run(&Vec::from_iter(command.split(' ')));
    Vec::from_iter(str::from_utf8(&printed).unwrap().split_whitespace()).join(" ")
}

#[track_caller]
fn refuses(shop: &Fixture, command: &str, words: &str) {
    let output = shop.broker.output(&Vec::from_iter(command.split(' ')));
    assert_rejected(&output, 1, words);
}

#[test]
fn a_share_group_is_listed_described_reset_and_deleted_like_a_consumer_group() {
    let shop = shop();
    assert!(says(&shop, "group list").contains("auditors share empty billing"));
    assert!(says(&shop, "group describe").contains("START END LAG MEMBERS orders 0 1 3 2 0"));
    refuses(&shop, "group describe auditor", "did you mean `auditors`?");
    let wrong_kind = "group reset-offsets billing --share --topic orders --to-latest";
    refuses(&shop, wrong_kind, "is a consumer group");

    let offsets = || {
        let described = shop.group_json(&["describe", "auditors"]);
        of_partitions(&described[0]["offsets"], ["committed", "lag"])
    };
    says(
        &shop,
        "group reset-offsets auditors --all-topics --to-latest",
    );
    says(
        &shop,
        "group reset-offsets auditors --all-topics --shift-by -1 --execute",
    );
    assert_eq!(
        offsets(),
        [(0, [Some(0), Some(3)]), (1, [Some(0), Some(0)])]
    );

    refuses(
        &shop,
        "group delete-offsets auditors --topic orders:0",
        "only for whole topics",
    );
    says(&shop, "group delete-offsets auditors --topic orders");
    assert_eq!(offsets(), []);
    says(&shop, "group delete auditors");
    assert!(!says(&shop, "group list").contains("auditors"));
}

#[test]
fn a_group_has_settings_before_it_exists() {
    let shop = Fixture::open();
    says(&shop, "config set --group new share.delivery.count.limit=3");
    let described = says(&shop, "config describe --group new");
    assert!(
        described.contains("share.delivery.count.limit 3 group 5"),
        "{described}"
    );
    refuses(
        &shop,
        "config set --group new share.auto.offset.reset=soon",
        "earliest",
    );
    refuses(
        &shop,
        "config unset --group new share.delivery.count.limt",
        "did you mean",
    );
    says(&shop, "config unset --group new share.delivery.count.limit");
    assert_eq!(
        says(&shop, "config get --group new share.delivery.count.limit"),
        "5"
    );
}

#[test]
fn the_console_shows_the_lag_of_a_share_group_and_previews_its_reset() {
    let shop = shop();
    let console = Console::start(&shop.broker.native().to_string(), &[]);
    let described = console.until("group?name=auditors", |it| {
        it["group"]["lag"] == "2" && it["members"] == json!([])
    });
    assert_eq!(described["group"]["kind"], "share");
    assert_eq!(described["partitions"]["rows"][0]["committed"], "1");
    let preview = console.json("group/reset?name=auditors&topic=orders&to=earliest");
    assert_eq!(preview["back"], json!({ "partitions": 1, "records": "1" }));
}

#[test]
fn naming_a_topic_that_takes_no_dead_letters_warns() {
    let shop = Fixture::open();
    let warning = |topic: &str| {
        let setting = format!("errors.deadletterqueue.topic.name={topic}");
        let output = shop
            .broker
            .output(&["config", "set", "--group=new", &setting]);
        assert!(output.status.success());
        stderr(&output)
    };
    assert!(warning("orders").contains("does not begin with `dlq.`"));
    assert!(warning("dlq.orders").contains("does not exist"));
    says(&shop, "topic create dlq.orders");
    assert!(warning("dlq.orders").contains("lacks"));
    says(
        &shop,
        "config set --topic dlq.orders errors.deadletterqueue.group.enable=true",
    );
    assert_eq!(warning("dlq.orders"), "");
}
