//! A transactional producer whose transactions span partitions and group offsets on any brokers.

use corelog_protocol::native::{
    EndTransactionRequest, EndTransactionResponse, InitTransactionsRequest,
    InitTransactionsResponse, TransactionOffsetCommitRequest, TransactionOffsetCommitResponse,
};
use corelog_protocol::{ErrorCode, TopicId, TransactionOutcome};

use super::super::model::Transaction;
use super::super::random::{draw, once_in, pause};
use super::admin::LASTING;
use super::client::{Client, Target, UNLIMITED_TRIES};
use super::committer::{commit_of, error_of};
use super::producer::{Sequences, produce};

pub(crate) const ID: &str = "transfers";
/// The group for which each transaction commits its own number.
pub(super) const GROUP: &str = "transferred";
const TRIES: u32 = 6;
const TRANSACTION_TIMEOUT_MS: u32 = 1_500;
/// Longer than any fault that a persistent client meets.
const PERSISTENT_TIMEOUT_MS: u32 = 600_000;

/// Errors after a transaction timeout, or after the coordinator has lost data. The producer must
/// reinitialise.
const PRODUCER_FATAL_ERRORS: [ErrorCode; 5] = [
    ErrorCode::ProducerFenced,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidProducerIdMapping,
    ErrorCode::InvalidTxnState,
    ErrorCode::TransactionAbortable,
];

/// The errors, other than transient ones, that the client may get in a transaction.
pub(super) fn possible_errors(client: &Client) -> &'static [ErrorCode] {
    match client.is_persistent {
        true => &[ErrorCode::TransactionAbortable],
        false => &PRODUCER_FATAL_ERRORS,
    }
}

pub(crate) async fn run(mut client: Client) {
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
pub(crate) async fn take_over(client: &mut Client) -> Sequences {
    let request = InitTransactionsRequest {
        transactional_id: ID.to_owned(),
        timeout_ms: match client.is_persistent {
            true => PERSISTENT_TIMEOUT_MS,
            false => TRANSACTION_TIMEOUT_MS,
        },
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
    commit_offset(client, &producer, topic, number).await?;
    let outcome = match once_in(4) {
        true => TransactionOutcome::Abort,
        false => TransactionOutcome::Commit,
    };
    end(client, &producer, number, outcome).await
}

/// Adds the transaction's number to it, as the offset of [`GROUP`].
pub(crate) async fn commit_offset(
    client: &mut Client,
    producer: &Sequences,
    topic: TopicId,
    number: Transaction,
) -> Option<()> {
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
        .call(
            client.tries(TRIES),
            (Target::Group(GROUP), &request, &[]),
            error_of,
        )
        .await?;
    let error = error_of(&response.message);
    (client.expect("a commit in a transaction", error, possible_errors(client))).then_some(())
}

/// Returns the producer state for the next transaction.
pub(crate) async fn end(
    client: &mut Client,
    producer: &Sequences,
    number: Transaction,
    outcome: TransactionOutcome,
) -> Option<Sequences> {
    let counted = match outcome {
        TransactionOutcome::Abort => "transactions aborted",
        TransactionOutcome::Commit => "transactions committed",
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
        .call(
            client.tries(TRIES),
            (Target::Transaction(ID), &request, &[]),
            error_of,
        )
        .await?
        .message;
    (client.expect(
        "the end of a transaction",
        result.error,
        possible_errors(client),
    ))
    .then_some(())?;
    client.cluster.verify(|model| model.ended(number, outcome));
    client.cluster.model().count(counted);
    Some(Sequences::new(result.producer_id, result.producer_epoch))
}
