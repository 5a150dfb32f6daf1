//! A transactional producer whose transactions span partitions and group offsets on any brokers.

use corelog_protocol::native::{
    EndTransactionRequest, EndTransactionResponse, InitTransactionsRequest,
    InitTransactionsResponse, TransactionOffsetCommitRequest, TransactionOffsetCommitResponse,
};
use corelog_protocol::{ErrorCode, TopicId, TransactionOutcome};

use super::super::random::{draw, once_in, pause};
use super::admin::LASTING;
use super::client::{Client, Target, UNLIMITED_TRIES};
use super::committer::{commit_of, error_of};
use super::producer::{Sequences, produce};

const ID: &str = "transfers";
/// The group for which each transaction commits its own number.
pub(super) const GROUP: &str = "transferred";
const TRIES: u32 = 6;
const TRANSACTION_TIMEOUT_MS: u32 = 1_500;

/// Errors after a transaction timeout, or after the coordinator has lost data. The producer must
/// reinitialise.
pub(super) const PRODUCER_FATAL_ERRORS: [ErrorCode; 5] = [
    ErrorCode::ProducerFenced,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidProducerIdMapping,
    ErrorCode::InvalidTxnState,
    ErrorCode::TransactionAbortable,
];

pub(super) async fn run(mut client: Client) {
    let (topic, _) = client.any_partition(LASTING).await;
    loop {
        let mut producer = take_over(&mut client).await;
        while let Some(next) = transact(&mut client, producer, topic).await {
            producer = next;
            pause(1..300).await;
        }
    }
}

/// Initialises the transactional id, which aborts any open transaction.
pub(super) async fn take_over(client: &mut Client) -> Sequences {
    let request = InitTransactionsRequest {
        transactional_id: ID.to_owned(),
        timeout_ms: TRANSACTION_TIMEOUT_MS,
        current: None,
    };
    let error_of = |it: &InitTransactionsResponse| it.error;
    let response = client.call(
        UNLIMITED_TRIES,
        (Target::Transaction(ID), &request, &[]),
        error_of,
    );
    let given = response.await.unwrap().message;
    client.expect("the start of a transactional producer", given.error, &[]);
    Sequences::new(given.producer_id, given.producer_epoch)
}

/// Runs one transaction. Returns the producer state for the next, or `None` if the producer must
/// reinitialise.
async fn transact(
    client: &mut Client,
    mut producer: Sequences,
    topic: TopicId,
) -> Option<Sequences> {
    let number = client.cluster.model().transactions.begin();
    for _ in 0..draw(1..4) {
        let partition_id = client.any_partition(LASTING).await;
        let is_written = produce(
            client,
            partition_id,
            Some(&mut producer),
            Some((ID, number)),
        )
        .await;
        is_written.then_some(())?;
    }
    let request = TransactionOffsetCommitRequest {
        transactional_id: ID.to_owned(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        group: GROUP.to_owned(),
        member: None,
        topics: commit_of(topic, number as i64),
    };
    let error_of = |it: &TransactionOffsetCommitResponse| error_of(&it.0);
    let response = client
        .call(TRIES, (Target::Group(GROUP), &request, &[]), error_of)
        .await?;
    let error = error_of(&response.message);
    (client.expect("a commit in a transaction", error, &PRODUCER_FATAL_ERRORS)).then_some(())?;

    let (outcome, counted) = match once_in(4) {
        true => (TransactionOutcome::Abort, "transactions aborted"),
        false => (TransactionOutcome::Commit, "transactions committed"),
    };
    if outcome == TransactionOutcome::Commit {
        client.cluster.model().transactions.commit_sent(number);
    }
    let request = EndTransactionRequest {
        transactional_id: ID.to_owned(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        outcome,
    };
    let error_of = |it: &EndTransactionResponse| it.error;
    let result = client
        .call(TRIES, (Target::Transaction(ID), &request, &[]), error_of)
        .await?
        .message;
    (client.expect(
        "the end of a transaction",
        result.error,
        &PRODUCER_FATAL_ERRORS,
    ))
    .then_some(())?;
    client.cluster.verify(|model| model.ended(number, outcome));
    client.cluster.model().count(counted);
    Some(Sequences::new(result.producer_id, result.producer_epoch))
}
