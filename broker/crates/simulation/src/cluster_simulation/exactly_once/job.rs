//! A consume-transform-produce job. It writes one output per `input` record, and commits its
//! offsets in the same transaction.

use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_coordinator::group::coordinator::Commit;
use corelog_protocol::{IsolationLevel, PartitionIndex};
use corelog_types::ApiError;

use super::super::random::pause_micros;
use super::member::{Member, group};
use super::model::TransactionNumber;
use super::producer::Producer;
use super::readers::{Read, group_offset, read};
use super::workload::{Topic, Workload};

pub(super) const JOBS: u32 = 3;
/// The fetch size for one transaction.
const READ_BYTES: usize = 12 << 10;

/// Runs forever, restarting as a new group member after each fatal error.
pub(super) async fn run(workload: &Rc<Workload>, number: u32) {
    loop {
        let _ = run_once(workload, number).await;
        pause_micros(100..5_000).await;
    }
}

async fn run_once(workload: &Rc<Workload>, number: u32) -> Result<(), ApiError> {
    let mut producer = Producer::new(workload, &format!("job-{number}")).await?;
    let (mut member, connection) = (Member::new(workload), workload.connect());
    let mut positions: BTreeMap<i32, i64> = BTreeMap::new();
    loop {
        if member.poll_membership().await {
            positions.clear();
        }
        let mut is_idle = true;
        for &partition in member.owned() {
            let position = match positions.remove(&partition) {
                Some(position) => Some(position),
                None => group_offset(workload, &connection, partition, true).await?,
            };
            let Some(position) = position else {
                continue;
            };
            let (input, isolation) = ((Topic::Input, partition), IsolationLevel::ReadCommitted);
            let found = read(
                workload,
                &connection,
                input,
                position,
                isolation,
                READ_BYTES,
                false,
            )
            .await?;
            if found.records.is_empty() {
                positions.insert(partition, found.next);
                continue;
            }
            is_idle = false;
            let transaction = workload.model().begin();
            let written =
                process(workload, &producer, &member, transaction, partition, &found).await;
            // After an abort, the position is reloaded from the committed offset.
            if producer.end(transaction, written).await? {
                positions.insert(partition, found.next);
            }
        }
        if is_idle {
            pause_micros(1_000..5_000).await;
        }
    }
}

async fn process(
    workload: &Workload,
    producer: &Producer,
    member: &Member,
    transaction: TransactionNumber,
    partition: i32,
    found: &Read,
) -> Result<(), ApiError> {
    // Become a zombie: sleep long enough to lose the partitions in a rebalance.
    let fall_asleep = async || {
        if workload.cluster.should_inject_fault(20) {
            pause_micros(15_000..50_000).await;
        }
    };
    let inputs = |output: i32| {
        let offsets = found.records.iter().map(|(offset, _)| *offset);
        let here = offsets.filter(|offset| (offset % 2) as i32 == output);
        here.map(|offset| Some((partition, offset)))
            .collect::<Vec<_>>()
    };
    let writes = Topic::Output
        .partition_ids()
        .map(|output| (output, inputs(output.1)));
    let writes = writes.filter(|(_, inputs)| !inputs.is_empty());
    producer.write(transaction, writes.collect()).await?;
    fall_asleep().await;
    let commit = Commit {
        topic: Topic::Input.name().to_owned(),
        topic_id: workload.id((Topic::Input, partition)).topic_id,
        partition: PartitionIndex::new(partition),
        offset: found.next,
        leader_epoch: None,
        metadata: transaction.to_string(),
        retention_ms: None,
        copy: None,
    };
    producer
        .commit_offsets(&group(), member.identity(), vec![commit])
        .await?;
    fall_asleep().await;
    Ok(())
}
