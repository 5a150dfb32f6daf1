//! A producer commits, aborts, is fenced, times out and outlives its broker.

use corelog_client::{Consumer, Offset, Producer, ProducerRecord, Remedy, TransactionError};

use super::{
    Fixture, POLL_INTERVAL, committed, connecting, fixture, partition, with_timeout, write,
};

async fn producer(fixture: &Fixture) -> Producer {
    let config = connecting(fixture).set("transactional.id", "billing-1");
    Producer::new(&config).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_see_a_transaction_when_it_commits_and_never_if_it_aborts() {
    let fixture = fixture();
    fixture.create("orders", 2);
    let producer = producer(&fixture).await;
    let both = [partition("orders", 0), partition("orders", 1)];
    let mut readers = Vec::new();
    for mode in ["subscribe", "fetch"] {
        let config = (connecting(&fixture).set("fetch.mode", mode))
            .set("isolation.level", "read_committed")
            .set("auto.offset.reset", "earliest");
        let mut reader = Consumer::new(&config).await.unwrap();
        reader.assign(&both).await.unwrap();
        readers.push(reader);
    }
    for (round, commits) in (0..).zip([true, false, false, true]) {
        producer.begin().unwrap();
        for index in 0..2 {
            write(&producer, "orders", index, &round.to_string()).await;
        }
        for reader in &mut readers {
            let ends = reader.end_offsets(&both).await.unwrap();
            assert!(ends.values().all(|end| end.get() == 2 * round), "{ends:?}");
            assert_eq!(reader.poll(POLL_INTERVAL).await.unwrap(), []);
        }
        match commits {
            true => producer.commit().await.unwrap(),
            false => producer.abort().await.unwrap(),
        }
        let end = Some(Offset::new(2 * round + 2));
        for reader in &mut readers {
            let mut read = Vec::new();
            with_timeout(async {
                while both.iter().any(|it| reader.position(it).unwrap() != end) {
                    read.extend(
                        reader
                            .poll(POLL_INTERVAL)
                            .await
                            .unwrap()
                            .iter()
                            .map(|it| it.offset.get()),
                    );
                }
            })
            .await;
            assert_eq!(read, vec![2 * round; if commits { 2 } else { 0 }]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_that_follow_each_other_at_once_keep_their_records_apart() {
    let fixture = fixture();
    fixture.create("orders", 3);
    let config = connecting(&fixture).set("transactional.id", "billing-1");
    // Many batches are in flight when a transaction ends.
    let config = config.set("batch.size", 200).set("max.request.size", 1024);
    let producer = Producer::new(&config).await.unwrap();
    let mut expected = Vec::new();
    for round in 0..30 {
        producer.begin().unwrap();
        let values: Vec<String> = (0..60).map(|it| format!("{round:030}-{it}")).collect();
        for value in &values {
            let record = ProducerRecord::to("orders").key(value).value(value);
            drop(producer.send(record).await.unwrap());
        }
        if round % 3 == 1 {
            producer.abort().await.unwrap();
        } else {
            producer.commit().await.unwrap();
            expected.extend(values);
        }
    }
    let mut found = with_timeout(committed(&connecting(&fixture), "orders", 3)).await;
    found.sort();
    expected.sort();
    assert_eq!(found, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_producer_of_one_id_fences_the_first_and_aborts_what_that_has_open() {
    let fixture = fixture();
    fixture.create("orders", 2);
    for writes_again in [false, true] {
        let zombie = producer(&fixture).await;
        zombie.begin().unwrap();
        write(&zombie, "orders", 0, "zombie").await;
        let successor = producer(&fixture).await;
        if writes_again {
            let delivery = zombie
                .send(ProducerRecord::to("orders").value("zombie"))
                .await;
            delivery.unwrap().await.unwrap_err();
        }
        let mut error = zombie.commit().await.unwrap_err();
        if writes_again {
            assert_eq!(error.remedy(), Remedy::Abort, "{error}");
            error = zombie.abort().await.unwrap_err();
        }
        assert!(
            matches!(
                error,
                TransactionError::Fenced {
                    may_be_committed: false,
                    ..
                }
            ),
            "{error}"
        );
        successor.begin().unwrap();
        write(&successor, "orders", 0, "successor").await;
        successor.commit().await.unwrap();
    }
    assert_eq!(
        with_timeout(committed(&connecting(&fixture), "orders", 2)).await,
        ["successor"; 2]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_times_out_frees_its_readers_and_its_producer_goes_on() {
    let fixture = fixture();
    fixture.create("orders", 1);
    let config = connecting(&fixture).set("transactional.id", "slow");
    let producer = Producer::new(&config.set("transaction.timeout.ms", 500))
        .await
        .unwrap();
    // On a busy machine any of its transactions may time out at any step.
    let attempt = async |value: &str, is_slow: bool| -> Result<(), TransactionError> {
        producer.begin()?;
        producer
            .send(ProducerRecord::to("orders").value(value))
            .await?
            .await?;
        if is_slow {
            assert_eq!(committed(&connecting(&fixture), "orders", 1).await, [""; 0]);
        }
        producer.commit().await
    };
    let mut attempted = with_timeout(attempt("slow", true)).await;
    assert!(attempted.is_err());
    with_timeout(async {
        while let Err(error) = &attempted {
            assert_eq!(error.remedy(), Remedy::Abort, "{error}");
            producer.abort().await.unwrap();
            attempted = attempt("quick", false).await;
        }
    })
    .await;
    assert_eq!(
        with_timeout(committed(&connecting(&fixture), "orders", 1)).await,
        ["quick"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_out_above_the_broker_s_maximum_is_rejected_by_name() {
    let fixture = fixture();
    let config = connecting(&fixture).set("transactional.id", "patient");
    let rejected = Producer::new(&config.set("transaction.timeout.ms", 900_001)).await;
    let error = rejected.err().unwrap();
    assert!(!error.is_retriable());
    assert!(
        error.to_string().contains("transaction.max.timeout.ms"),
        "{error}"
    );
}

/// The broker is killed within a transaction, before a commit, and before an abort. The producer
/// notices none of it.
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_outlives_its_broker() {
    let mut fixture = fixture();
    fixture.create("orders", 2);
    let producer = producer(&fixture).await;
    producer.begin().unwrap();
    write(&producer, "orders", 0, "before").await;
    fixture.broker.kill();
    fixture.broker.start_again();
    write(&producer, "orders", 0, "after").await;
    write(&producer, "orders", 1, "elsewhere").await;
    for commits in [true, false] {
        fixture.broker.kill();
        let ending = producer.clone();
        let ending = tokio::spawn(async move {
            match commits {
                true => ending.commit().await,
                false => ending.abort().await,
            }
        });
        fixture.broker.start_again();
        ending.await.unwrap().unwrap();
        producer.begin().unwrap();
        write(
            &producer,
            "orders",
            1,
            if commits { "aborted" } else { "last" },
        )
        .await;
    }
    producer.commit().await.unwrap();
    let found = with_timeout(committed(&connecting(&fixture), "orders", 2)).await;
    assert_eq!(found, ["before", "after", "elsewhere", "last"]);
}
