//! `corelog streams reset`.

use std::time::Duration;

use corelog_client::{ClientConfig, GroupConsumer};

use crate::harness::TestBroker;

async fn static_member(broker: &TestBroker, group: &str) -> GroupConsumer {
    let config = ClientConfig::new()
        .set("bootstrap.servers", broker.native())
        .set("group.id", group)
        // With it, a dropped member stays in its group, as after a crash.
        .set("group.member.id", "one")
        .set("group.instance.id", "one");
    let mut member = GroupConsumer::new(&config).await.unwrap();
    member.subscribe(["shop-orders"]).unwrap();
    while member.assignment().is_empty() {
        member.poll(Duration::from_millis(10)).await.unwrap();
    }
    member
}

#[tokio::test]
async fn a_reset_deletes_only_the_group_and_internal_topics_of_a_stopped_application() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    for topic in [
        "shop-orders",
        "shop-a-changelog",
        "shop-b-repartition",
        "shop-eu-a-changelog",
    ] {
        broker.run(&["topic", "create", topic]);
    }
    let reset = |arguments: &[&str]| {
        let output = broker.output(&[&["streams", "reset"], arguments].concat());
        match output.status.success() {
            true => Ok(String::from_utf8(output.stdout).unwrap()),
            false => Err(String::from_utf8(output.stderr).unwrap()),
        }
    };
    let shop = static_member(&broker, "shop").await;
    drop(static_member(&broker, "shop-eu").await);
    assert!(
        reset(&["shop", "--yes"])
            .unwrap_err()
            .contains("still runs")
    );

    shop.close().await.unwrap();
    assert!(
        reset(&["shop"])
            .unwrap_err()
            .contains("nothing was changed")
    );
    let deleted =
        "deleted group shop\ndeleted topic shop-a-changelog\ndeleted topic shop-b-repartition\n";
    assert_eq!(
        reset(&["shop", "--dry-run"]).unwrap(),
        deleted.replace("deleted", "would delete")
    );
    assert_eq!(reset(&["shop", "--yes"]).unwrap(), deleted);
    assert!(
        reset(&["shop", "--yes"])
            .unwrap_err()
            .contains("has no group")
    );

    let deleted = "deleted group shop-eu\ndeleted topic shop-eu-a-changelog\n";
    assert_eq!(reset(&["shop-eu", "--yes", "--force"]).unwrap(), deleted);
}
