//! Subscriptions, and the errors for invalid ones.

use corelog_client::{ErrorCode, GroupConsumer, GroupError};

use super::fixture::{Fixture, Reader};

#[tokio::test(flavor = "multi_thread")]
async fn a_pattern_takes_in_topics_that_come_later() {
    let fixture = Fixture::start();
    fixture.create("audit-1", 1);
    fixture.create("orders", 1);
    let mut reader = Reader::new(&fixture.config("billing")).await;
    reader.consumer.subscribe_pattern("audit-.*").unwrap();
    reader.until(|it| it.assigned() == ["audit-1-0"]).await;
    let later = fixture.create("audit-2", 1);
    fixture.fill(later, 0..1, 3);
    reader.until(|it| it.read.len() == 3).await;
    assert_eq!(reader.assigned(), ["audit-1-0", "audit-2-0"]);
    assert_eq!(reader.offsets("audit-2-0"), [0, 1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_does_not_exist_comes_in_when_it_does() {
    let fixture = Fixture::start();
    let mut reader = fixture.member("billing", "orders").await;
    for _ in 0..20 {
        reader.poll_once().await;
    }
    assert!(reader.errors.is_empty(), "{:?}", reader.errors);
    let topic = fixture.create("orders", 1);
    fixture.fill(topic, 0..1, 1);
    reader.until(|it| it.read.len() == 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_subscription_replaces_the_first() {
    let fixture = Fixture::start();
    fixture.create("orders", 1);
    let invoices = fixture.create("invoices", 1);
    let mut reader = fixture.member("billing", "orders").await;
    reader.until(|it| it.assigned() == ["orders-0"]).await;
    reader.consumer.subscribe(["invoices"]).unwrap();
    reader.until(|it| it.assigned() == ["invoices-0"]).await;
    fixture.fill(invoices, 0..1, 1);
    reader.until(|it| it.read.len() == 1).await;
    reader.consumer.unsubscribe().await.unwrap();
    assert_eq!(reader.assigned(), [] as [String; 0]);
    reader.poll_once().await;
    assert!(
        matches!(reader.errors.last(), Some(GroupError::NotSubscribed { .. })),
        "{:?}",
        reader.errors
    );
    reader.consumer.subscribe(["invoices"]).unwrap();
    reader.until(|it| it.assigned() == ["invoices-0"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_to_nothing_is_rejected() {
    let fixture = Fixture::start();
    let mut consumer = GroupConsumer::new(&fixture.config("billing"))
        .await
        .unwrap();
    let nothing: [String; 0] = [];
    for rejected in [consumer.subscribe(nothing), consumer.subscribe_pattern("")] {
        assert!(matches!(rejected, Err(GroupError::EmptySubscription)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pattern_that_does_not_compile_is_an_error_of_poll_and_can_be_repaired() {
    let fixture = Fixture::start();
    fixture.create("orders", 1);
    let mut reader = Reader::new(&fixture.config("billing")).await;
    reader.consumer.subscribe_pattern("orders-[").unwrap();
    reader.until(|it| !it.errors.is_empty()).await;
    let rejected = &reader.errors[0];
    assert!(
        matches!(rejected, GroupError::Refused { code, .. } if *code == ErrorCode::InvalidRegularExpression),
        "{rejected}"
    );
    assert!(rejected.to_string().contains("orders-["), "{rejected}");
    reader.consumer.subscribe_pattern("order.").unwrap();
    reader.until(|it| it.assigned() == ["orders-0"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_assignor_that_there_is_not_is_an_error_of_poll() {
    let fixture = Fixture::start();
    fixture.create("orders", 1);
    let config = fixture
        .config("billing")
        .set("group.remote.assignor", "fair");
    let mut reader = Reader::subscribed(&config, "orders").await;
    reader.until(|it| !it.errors.is_empty()).await;
    let rejected = &reader.errors[0];
    assert!(
        matches!(rejected, GroupError::Refused { code, .. } if *code == ErrorCode::UnsupportedAssignor),
        "{rejected}"
    );
    assert!(rejected.to_string().contains("`fair`"), "{rejected}");
}

#[tokio::test(flavor = "multi_thread")]
async fn members_choose_among_the_configured_assignors() {
    let fixture = Fixture::start_with("group.consumer.assignors = [\"range\"]");
    fixture.create("orders", 1);
    let config = fixture
        .config("billing")
        .set("group.remote.assignor", "uniform");
    let mut rejected = Reader::subscribed(&config, "orders").await;
    rejected.until(|it| !it.errors.is_empty()).await;
    let error = rejected.errors[0].to_string();
    assert!(error.contains("use one of `range`"), "{error}");
    for config in [
        fixture.config("shipping"),
        fixture
            .config("returns")
            .set("group.remote.assignor", "range"),
    ] {
        let mut reader = Reader::subscribed(&config, "orders").await;
        reader.until(|it| it.assigned() == ["orders-0"]).await;
    }
}
