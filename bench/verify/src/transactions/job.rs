//! A program that reads the lists and writes one output for each number: a `Transform`, as its
//! users would run it.

use anyhow::{Context, Result};
use corelog_client::{PartitionIndex, ProducerRecord, TransactionError, Transform, TransformError};
use rand::RngExt;

use super::client::{ClientCommand, ClientControl, ClientExit};
use super::history::Owner;
use super::supervisor::Role;
use super::{CHECK_INTERVAL, Run, TIMEOUT, Topic, value_of};

/// Short: a job is in a commit for much of its time.
const COMMIT_INTERVAL_MS: u32 = 20;
/// One record in this many fails on purpose, after its output was sent.
const RECORDS_FOR_A_FAILURE: u32 = 3_000;

#[derive(Debug)]
struct InjectedError;

impl std::fmt::Display for InjectedError {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("the function fails on purpose")
    }
}

impl std::error::Error for InjectedError {}

pub(super) async fn work(run: &Run, owner: Owner, link: &ClientControl) -> Result<ClientExit> {
    let id = Role::Job.transactional_id(owner.id);
    let mut random = run.random(&format!("{id} {}", owner.generation));
    let config = run
        .config()
        .set("group.id", "jobs")
        .set("transactional.id", id)
        .set("transaction.timeout.ms", TIMEOUT.as_millis())
        .set("commit.interval.ms", COMMIT_INTERVAL_MS);
    let transform = Transform::new(&config, [Topic::Lists.name()]).await;
    let mut transform = transform.context("cannot start a transform")?;
    link.got_its_id();
    let mut payloads = run.payloads.clone();
    let ended = loop {
        let finish = async {
            while link.order() != Some(ClientCommand::Finish) {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        let running = transform.run_until(finish, async |record, output| {
            let number = run.number_in(record.value.as_deref());
            let number = number.ok_or("the record holds no number")?;
            run.events().processed += 1;
            // Pick at random, so that a rewritten output probably lands in another partition.
            let partition = PartitionIndex::new(random.random_range(0..run.plan.partitions));
            // A unique key keeps compaction from hiding a duplicate.
            let key = rand::random::<u128>().to_le_bytes();
            let made = ProducerRecord::to(Topic::Outputs.name())
                .partition(partition)
                .key(&key[..]);
            output
                .send(made.value(value_of(&mut payloads, number)))
                .await?;
            if random.random_ratio(1, RECORDS_FOR_A_FAILURE) {
                return Err(InjectedError.into());
            }
            Ok(())
        });
        match running.await {
            Err(TransformError::Function { source, .. }) if source.is::<InjectedError>() => {
                run.events().functions_failed += 1;
            }
            Err(error) if error.is_retriable() => {}
            ended => break ended,
        }
    };
    match ended.and(transform.close().await) {
        Ok(()) => Ok(ClientExit::Finished),
        Err(TransformError::Transaction(TransactionError::Fenced { .. })) => Ok(ClientExit::Fenced),
        Err(error) => Err(error.into()),
    }
}
