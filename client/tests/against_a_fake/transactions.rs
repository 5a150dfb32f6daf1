//! Transaction outcomes under errors, lost or delayed responses, and cancelled calls.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use corelog_client::{
    ClientConfig, ConnectError, Delivery, ErrorCode, ProduceError, Producer, ProducerRecord,
    Remedy, TransactionError,
};
use corelog_protocol::TransactionOutcome::{self, Abort, Commit};
use corelog_protocol::record::BatchView;

use crate::fake::FakeBroker;
use crate::producing::to;

/// Nothing leaves by itself: a test that ends has seen that `commit` does not linger.
pub(crate) fn config(broker: &FakeBroker) -> ClientConfig {
    let config = broker.config().set("transactional.id", "billing-1");
    config.set("linger.ms", 3_600_000)
}

async fn start() -> (FakeBroker, Producer) {
    let broker = FakeBroker::start(&[("orders", 2)]).await;
    let producer = Producer::new(&config(&broker)).await.unwrap();
    (broker, producer)
}

async fn try_send(
    producer: &Producer,
    partition: i32,
    value: &str,
) -> Result<Delivery, ProduceError> {
    producer.send(to(partition).value(value)).await
}

async fn begin_with(producer: &Producer, value: &str) -> Delivery {
    producer.begin().unwrap();
    try_send(producer, 0, value).await.unwrap()
}

async fn commit_one(producer: &Producer, value: &str) {
    drop(begin_with(producer, value).await);
    producer.commit().await.unwrap();
}

pub(crate) fn ended(broker: &FakeBroker) -> Vec<TransactionOutcome> {
    broker.state().transactions.ended.clone()
}

pub(crate) fn committed(broker: &FakeBroker, topic: &str, partition: usize) -> Vec<String> {
    broker.state().topics[topic].partitions[partition].committed_values()
}

#[tokio::test]
async fn each_transaction_has_an_epoch_of_its_own_and_then_another_producer_id() {
    let broker = FakeBroker::start(&[("orders", 2)]).await;
    broker.change(|state| state.transactions.epoch = 32_764);
    let producer = Producer::new(&config(&broker)).await.unwrap();
    for value in ["a", "b", "c"] {
        commit_one(&producer, value).await;
    }
    let batches = broker.state().topics["orders"].partitions[0]
        .batches
        .clone();
    let views = batches.iter().map(|it| BatchView::parse(it).unwrap().0);
    let stamps: Vec<_> = views
        .filter(|it| !it.is_control())
        .inspect(|it| assert!(it.is_transactional() && it.base_sequence().unwrap().get() == 0))
        .map(|it| {
            (
                it.producer_id().unwrap().get(),
                it.producer_epoch().unwrap().get(),
            )
        })
        .collect();
    assert_eq!(stamps, [(0, 32_765), (0, 32_766), (1, 0)]);
    assert_eq!(committed(&broker, "orders", 0), ["a", "b", "c"]);
}

#[tokio::test]
async fn a_transaction_of_which_nothing_was_sent_asks_nobody() {
    let (broker, producer) = start().await;
    producer.begin().unwrap();
    producer.commit().await.unwrap();
    producer.begin().unwrap();
    let too_large = try_send(&producer, 0, &"x".repeat(2 << 20)).await;
    assert!(matches!(
        too_large,
        Err(ProduceError::RecordTooLarge { .. })
    ));
    producer.commit().await.unwrap();
    producer.begin().unwrap();
    producer.abort().await.unwrap();
    assert_eq!(ended(&broker), []);
    commit_one(&producer, "a").await;
    assert_eq!(committed(&broker, "orders", 0), ["a"]);
}

#[tokio::test]
async fn calls_out_of_order_are_rejected_and_change_nothing() {
    let (broker, producer) = start().await;
    commit_one(&producer, "a").await;
    let outside = try_send(&producer, 0, "outside").await.unwrap_err();
    assert_eq!(
        outside.to_string(),
        "no transaction is open: call begin first"
    );
    assert!(producer.try_send(&ProducerRecord::to("orders")).is_none());
    assert!(matches!(
        producer.commit().await,
        Err(TransactionError::NotBegun)
    ));
    producer.abort().await.unwrap();
    drop(begin_with(&producer, "b").await);
    assert!(matches!(
        producer.begin(),
        Err(TransactionError::AlreadyBegun)
    ));
    producer.commit().await.unwrap();
    assert_eq!(committed(&broker, "orders", 0), ["a", "b"]);

    let plain = Producer::new(&broker.config()).await.unwrap();
    assert!(matches!(
        plain.begin(),
        Err(TransactionError::NotTransactional)
    ));
}

#[tokio::test]
async fn five_requests_are_under_way_from_the_first_batch_on() {
    let broker = FakeBroker::start(&[("orders", 1)]).await;
    let config = config(&broker)
        .set("batch.size", 0)
        .set("max.request.size", 1024);
    let producer = Producer::new(&config).await.unwrap();
    broker.change(|state| state.script.hold_produce = true);
    producer.begin().unwrap();
    let values: Vec<String> = (0..8).map(|it| it.to_string().repeat(600)).collect();
    for value in &values {
        drop(try_send(&producer, 0, value).await.unwrap());
    }
    broker.until(|state| state.seen.produce_waiting == 5).await;
    broker.change(|state| state.script.hold_produce = false);
    producer.commit().await.unwrap();
    assert_eq!(committed(&broker, "orders", 0), values);
}

#[tokio::test]
async fn a_first_batch_that_has_to_go_again_is_not_overtaken() {
    let broker = FakeBroker::start(&[("orders", 1)]).await;
    let config = config(&broker)
        .set("batch.size", 0)
        .set("max.request.size", 1024);
    let producer = Producer::new(&config).await.unwrap();
    let values: Vec<String> = (0..8).map(|it| it.to_string().repeat(600)).collect();
    for round in 1..=2 {
        broker.change(|state| state.script.produce_errors = [ErrorCode::NotEnoughReplicas].into());
        producer.begin().unwrap();
        for value in &values {
            drop(try_send(&producer, 0, value).await.unwrap());
        }
        producer.commit().await.unwrap();
        assert_eq!(
            committed(&broker, "orders", 0),
            vec![values.clone(); round].concat()
        );
    }
}

#[tokio::test]
async fn nothing_is_committed_if_one_record_was_not_written() {
    let (broker, producer) = start().await;
    broker.change(|state| state.script.invalid_value = Some("spoilt".to_owned()));
    drop(begin_with(&producer, "sound").await);
    drop(try_send(&producer, 1, "spoilt").await.unwrap());
    let error = producer.commit().await.unwrap_err();
    assert_eq!(error.remedy(), Remedy::Discard);
    assert!(
        error.to_string().contains("orders-1: INVALID_RECORD"),
        "{error}"
    );
    // Every call fails with the same error until the abort.
    let rejected = TransactionError::from(try_send(&producer, 0, "more").await.unwrap_err());
    for again in [
        rejected,
        producer.commit().await.unwrap_err(),
        producer.begin().unwrap_err(),
    ] {
        assert_eq!(again.to_string(), error.to_string());
    }
    producer.abort().await.unwrap();
    commit_one(&producer, "next").await;
    assert_eq!(ended(&broker), [Abort, Commit]);
    assert_eq!(committed(&broker, "orders", 0), ["next"]);
}

#[tokio::test]
async fn a_transaction_never_goes_on_under_other_numbers() {
    for code in [
        ErrorCode::OutOfOrderSequenceNumber,
        ErrorCode::InvalidProducerEpoch,
        ErrorCode::UnknownProducerId,
        ErrorCode::TransactionAbortable,
    ] {
        let (broker, producer) = start().await;
        broker.change(|state| state.script.produce_errors = [code].into());
        drop(begin_with(&producer, "a").await);
        assert_eq!(
            producer.commit().await.unwrap_err().remedy(),
            Remedy::Abort,
            "{code}"
        );
        producer.abort().await.unwrap();
        commit_one(&producer, "b").await;
        assert_eq!(broker.values("orders", 0), ["b"]);
    }
}

#[tokio::test]
async fn a_batch_that_is_split_is_committed_whole() {
    let (broker, producer) = start().await;
    broker.change(|state| state.script.max_batch_bytes = Some(300));
    producer.begin().unwrap();
    let values: Vec<String> = (0..9).map(|it| it.to_string().repeat(100)).collect();
    for value in &values {
        drop(try_send(&producer, 0, value).await.unwrap());
    }
    producer.commit().await.unwrap();
    assert_eq!(committed(&broker, "orders", 0), values);
}

#[tokio::test]
async fn abort_drops_what_was_not_sent_and_gives_its_memory_back() {
    let (broker, producer) = start().await;
    let delivery = begin_with(&producer, "unsent").await;
    producer.abort().await.unwrap();
    assert!(matches!(delivery.await, Err(ProduceError::Aborted)));
    assert_eq!(producer.metrics().buffered_bytes, 0);
    commit_one(&producer, "next").await;
    assert_eq!(broker.values("orders", 0), ["next"]);
}

#[tokio::test]
async fn a_commit_that_is_dropped_before_its_records_are_written_can_go_on_or_be_aborted() {
    let (broker, producer) = start().await;
    for (value, goes_on) in [("aborted", false), ("committed", true)] {
        broker.change(|state| state.script.hold_produce = true);
        drop(begin_with(&producer, value).await);
        tokio::select! {
            ended = producer.commit() => panic!("{ended:?}"),
            () = broker.until(|state| state.seen.produce_waiting == 1) => {}
        }
        assert_eq!(producer.begin().unwrap_err().remedy(), Remedy::Commit);
        try_send(&producer, 1, "late").await.unwrap_err();
        broker.change(|state| state.script.hold_produce = false);
        match goes_on {
            true => producer.commit().await.unwrap(),
            false => producer.abort().await.unwrap(),
        }
    }
    assert_eq!(ended(&broker), [Abort, Commit]);
    assert_eq!(committed(&broker, "orders", 0), ["committed"]);
}

/// Returns when the coordinator has committed, and the producer does not know.
async fn commit_unheard(broker: &FakeBroker, producer: &Producer, value: &str) {
    let before = ended(broker).len();
    broker.change(|state| state.transactions.is_silent = true);
    drop(begin_with(producer, value).await);
    tokio::select! {
        ended = producer.commit() => panic!("{ended:?}"),
        () = broker.until(|state| state.transactions.ended.len() > before) => {}
    }
    broker.change(|state| state.transactions.is_silent = false);
}

#[tokio::test]
async fn a_commit_that_the_coordinator_has_heard_is_not_taken_back() {
    let (broker, producer) = start().await;
    commit_unheard(&broker, &producer, "a").await;
    producer.commit().await.unwrap();
    commit_unheard(&broker, &producer, "b").await;
    assert_eq!(producer.abort().await.unwrap_err().remedy(), Remedy::GoOn);
    commit_one(&producer, "c").await;
    assert_eq!(ended(&broker), [Commit; 3]);
    assert_eq!(committed(&broker, "orders", 0), ["a", "b", "c"]);
}

#[tokio::test]
async fn a_fenced_producer_says_whether_it_may_have_committed_and_stays_fenced() {
    for was_heard in [false, true] {
        let (broker, producer) = start().await;
        match was_heard {
            true => commit_unheard(&broker, &producer, "a").await,
            false => drop(begin_with(&producer, "a").await),
        }
        let _successor = Producer::new(&config(&broker)).await.unwrap();
        let error = producer.commit().await.unwrap_err();
        assert!(
            matches!(error, TransactionError::Fenced { may_be_committed, .. } if may_be_committed == was_heard),
            "{error:?}"
        );
        for again in [producer.abort().await, producer.begin()] {
            assert_eq!(again.unwrap_err().remedy(), Remedy::GiveUp);
        }
    }
}

#[tokio::test]
async fn coordinators_that_are_busy_and_responses_that_are_lost_only_delay() {
    let broker = FakeBroker::start(&[("orders", 2)]).await;
    let busy = [
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::NotCoordinator,
        ErrorCode::ConcurrentTransactions,
    ];
    broker.change(|state| {
        state.transactions.init_errors = busy.into();
        state.transactions.end_errors = busy.into();
        state.transactions.lose_after_end = 5;
        state.script.lose_after_append = 2;
    });
    let producer = Producer::new(&config(&broker)).await.unwrap();
    commit_one(&producer, "a").await;
    commit_one(&producer, "b").await;
    assert_eq!(ended(&broker), [Commit; 2]);
    assert_eq!(broker.values("orders", 0), ["a", "b"]);
}

#[tokio::test]
async fn a_commit_without_a_response_in_time_is_to_be_made_again() {
    let mut broker = FakeBroker::start(&[("orders", 2)]).await;
    let config = config(&broker)
        .set("linger.ms", 0)
        .set("request.timeout.ms", 2_000)
        .set("delivery.timeout.ms", 2_000);
    let producer = Producer::new(&config).await.unwrap();
    begin_with(&producer, "a").await.await.unwrap();
    broker.stop().await;
    assert_eq!(producer.commit().await.unwrap_err().remedy(), Remedy::Retry);
    broker.listen().await;
    producer.commit().await.unwrap();
    assert_eq!(committed(&broker, "orders", 0), ["a"]);
}

#[tokio::test]
async fn a_transaction_that_the_coordinator_has_ended_is_aborted_and_the_producer_goes_on() {
    let (broker, producer) = start().await;
    broker.change(|state| state.transactions.end_errors = [ErrorCode::TransactionAbortable].into());
    drop(begin_with(&producer, "a").await);
    let error = producer.commit().await.unwrap_err();
    assert!(matches!(error, TransactionError::Aborted { .. }), "{error}");
    producer.abort().await.unwrap();
    commit_one(&producer, "b").await;
    assert_eq!(committed(&broker, "orders", 0), ["b"]);
}

#[tokio::test]
async fn a_producer_that_is_rejected_its_id_is_not_built() {
    let broker = FakeBroker::start(&[]).await;
    broker.change(|state| {
        state.transactions.init_errors = [ErrorCode::InvalidTransactionTimeout].into()
    });
    let Err(error @ ConnectError::Transaction(_)) = Producer::new(&config(&broker)).await else {
        panic!("it was built");
    };
    assert!(!error.is_retriable());
    assert!(
        error.to_string().contains("INVALID_TRANSACTION_TIMEOUT"),
        "{error}"
    );
}

#[tokio::test]
async fn close_aborts_what_is_open() {
    let (broker, producer) = start().await;
    drop(begin_with(&producer, "a").await);
    producer.flush().await.unwrap();
    producer.close(Duration::from_secs(60)).await.unwrap();
    assert_eq!(ended(&broker), [Abort]);
    assert!(matches!(producer.begin(), Err(TransactionError::Closed)));
}

/// Three threads send all the time while transactions begin and end. Whatever `send` took is in exactly one of them.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn records_that_race_with_a_commit_are_committed_or_rejected() {
    let (broker, producer) = start().await;
    let senders = [0, 1, 2].map(|sender| {
        let producer = producer.clone();
        tokio::spawn(async move {
            let mut taken = Vec::new();
            while taken.len() < 300 {
                let value = format!("{sender}-{}", taken.len());
                match try_send(&producer, sender % 2, &value).await {
                    Ok(_) => taken.push(value),
                    Err(error) => assert!(matches!(error, ProduceError::Transaction(_)), "{error}"),
                }
                tokio::task::yield_now().await;
            }
            taken
        })
    });
    while !senders.iter().all(|it| it.is_finished()) {
        producer.begin().unwrap();
        tokio::task::yield_now().await;
        producer.commit().await.unwrap();
    }
    let mut taken = Vec::new();
    for sender in senders {
        taken.extend(sender.await.unwrap());
    }
    let mut found = [0, 1].map(|it| committed(&broker, "orders", it)).concat();
    found.sort();
    taken.sort();
    assert_eq!(found, taken);
}

#[tokio::test]
async fn a_record_that_is_too_large_is_not_to_be_sent_again() {
    let (_broker, producer) = start().await;
    producer.begin().unwrap();
    let error = try_send(&producer, 0, &"x".repeat(2 << 20))
        .await
        .unwrap_err();
    assert_eq!(TransactionError::from(error).remedy(), Remedy::Discard);
}

/// Programs hold these across `catch_unwind`.
const _: () = {
    const fn is_unwind_safe<T: UnwindSafe + RefUnwindSafe>() {}
    is_unwind_safe::<ProduceError>();
    is_unwind_safe::<Delivery>();
};
