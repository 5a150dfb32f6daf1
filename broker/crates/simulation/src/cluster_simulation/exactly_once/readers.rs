//! Consumers that pass everything they see to the model.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use corelog_coordinator::group::coordinator::{Command, MemberIdentity, Response};
use corelog_protocol::native::AbortedTransaction;
use corelog_protocol::record::{EndMarker, split_batches};
use corelog_protocol::{
    ErrorCode, FetchPartition, IsolationLevel, Offset, PartitionIndex, ProducerId,
    TransactionOutcome,
};
use corelog_runtime::{Task, spawn};
use corelog_shard::{FetchParams, FetchSession};
use corelog_types::ApiError;
use futures_util::future::join;

use super::super::clients::direct::DirectConnection;
use super::super::consumers::{self, ConsumedTopic, ConsumerOptions, Consumers, Delivery};
use super::super::random::{draw, once_in, pause_micros, pick};
use super::member::call_group;
use super::model::{CommittedRecords, Model, Value};
use super::workload::{PARTITIONS, PartitionId, Topic, Workload, all_partitions};

use IsolationLevel::{ReadCommitted, ReadUncommitted};

/// Replaces any unjustified fetch error. It is not retriable, so it ends the retries.
const WRONGLY_REJECTED: ErrorCode = ErrorCode::UnknownServerError;

/// The result of one fetch.
#[derive(Default)]
pub(super) struct Read {
    /// The transactional records visible to the consumer, with their offsets.
    pub(super) records: Vec<(i64, Value)>,
    /// In log order: `true` for each transactional record, `false` for each marker.
    opens: Vec<(ProducerId, bool)>,
    pub(super) next: i64,
    has_open_transactions: bool,
}

/// Starts the consumers, which run until dropped.
pub(super) fn start(workload: &Rc<Workload>) -> Vec<Task<()>> {
    let mut readers = vec![
        spawn(read_randomly(Rc::clone(workload))),
        spawn(watch_offsets(Rc::clone(workload))),
    ];
    for partition_id in all_partitions() {
        readers.push(spawn(follow(Rc::clone(workload), partition_id)));
    }
    for partition_id in Topic::Table.partition_ids() {
        readers.push(spawn(read_again(Rc::clone(workload), partition_id)));
    }
    readers
}

/// Starts consumers that go through the listeners. They must not outlive the broker's process,
/// since a crash may lose non-transactional records that they have read.
pub(super) fn start_consumers(workload: &Rc<Workload>, count: usize) -> Consumers {
    let topics = Topic::ALL.map(|topic| {
        let consumed = ConsumedTopic {
            name: topic.name(),
            is_compacted: topic == Topic::Table,
        };
        (workload.id((topic, 0)).topic_id, consumed)
    });
    let checked = Rc::clone(workload);
    let options = ConsumerOptions {
        topics: topics.into(),
        max_delays: vec![consumers::MAX_DELAY],
        check: Box::new(move |delivery| check_delivery(&checked, delivery)),
    };
    Consumers::start(&workload.cluster, count, options)
}

fn check_delivery(workload: &Workload, delivery: &Delivery<'_>) {
    let (data, (topic_id, index)) = (delivery.data, delivery.data.partition_id);
    let topic = Topic::ALL
        .into_iter()
        .find(|it| workload.id((*it, 0)).topic_id == topic_id);
    check_batches(
        &mut workload.model(),
        (topic.unwrap(), index.get()),
        delivery.fetch_offset.get(),
        delivery.isolation,
        data.last_stable_offset,
        &data.batches,
        data.aborted.clone(),
    );
}

/// Tails a partition with `read_committed`.
async fn follow(workload: Rc<Workload>, partition_id: PartitionId) {
    let (connection, mut next) = (workload.connect(), 0);
    loop {
        let found = read(
            &workload,
            &connection,
            partition_id,
            next,
            ReadCommitted,
            1 << 20,
            true,
        )
        .await;
        // A power loss may have dropped non-transactional records, so restart on errors.
        next = found.map_or(0, |found| found.next);
    }
}

/// Rereads a compacted partition from the start, repeatedly.
async fn read_again(workload: Rc<Workload>, partition_id: PartitionId) {
    let (connection, mut next) = (workload.connect(), 0);
    loop {
        let found = read(
            &workload,
            &connection,
            partition_id,
            next,
            ReadCommitted,
            20_000,
            false,
        )
        .await;
        next = found
            .ok()
            .map(|it| it.next)
            .filter(|it| *it > next)
            .unwrap_or(0);
        pause_micros(1..4_000).await;
    }
}

/// Fetches with a random size, isolation level and offset, up to just past the last stable offset.
async fn read_randomly(workload: Rc<Workload>) {
    let (connection, partition_ids) = (workload.connect(), all_partitions().collect::<Vec<_>>());
    loop {
        let partition_id = pick(&partition_ids);
        let stable = workload
            .model()
            .stable(partition_id, workload.process_run());
        let from = draw(0..stable as u64 + 4) as i64;
        let isolation = pick(&[ReadCommitted, ReadCommitted, ReadUncommitted]);
        let bytes = 1 << draw(0..15);
        let _ = read(
            &workload,
            &connection,
            partition_id,
            from,
            isolation,
            bytes,
            false,
        )
        .await;
        pause_micros(1..4_000).await;
    }
}

async fn watch_offsets(workload: Rc<Workload>) {
    let connection = workload.connect();
    loop {
        let partition = draw(0..PARTITIONS as u64) as i32;
        let _ = group_offset(&workload, &connection, partition, once_in(2)).await;
        pause_micros(1..5_000).await;
    }
}

/// Fetches once.
pub(super) async fn read(
    workload: &Workload,
    connection: &DirectConnection,
    partition_id: PartitionId,
    from: i64,
    isolation: IsolationLevel,
    max_bytes: usize,
    waits: bool,
) -> Result<Read, ApiError> {
    let (process_run, least) = (
        workload.process_run(),
        workload
            .model()
            .stable(partition_id, workload.process_run()),
    );
    let response = connection.call(|router, _| {
        let id = workload.id(partition_id);
        let position = FetchPartition {
            topic_id: id.topic_id,
            partition: id.partition,
            leader_epoch: None,
            last_fetched_epoch: None,
            fetch_offset: Offset::new(from),
            max_bytes: u32::MAX,
        };
        let params = FetchParams {
            isolation,
            min_bytes: 1,
            max_bytes,
            max_wait: Duration::from_secs(waits.into()),
            only_first_exceeds: true,
        };
        async move {
            let mut session = FetchSession::new(&router);
            session.set(0, position);
            let (_, outcome) = session.fetch(params).await.remove(0);
            if let Err(error) = &outcome.result {
                let is_beyond = outcome
                    .marks
                    .is_some_and(|it| from > it.high_watermark.get());
                let is_wrong = match error.code {
                    ErrorCode::OffsetOutOfRange => !is_beyond,
                    // This simulation injects no corruption.
                    ErrorCode::CorruptMessage => true,
                    code => !code.is_retriable(),
                };
                if is_wrong {
                    return Err(ApiError::new(WRONGLY_REJECTED, format!("{error:?}")));
                }
            }
            let fetched = outcome
                .result?
                .map(|data| data.slices().collect::<Vec<_>>().concat());
            Ok((fetched, outcome.marks.unwrap()))
        }
    });
    let (fetched, marks) = response.await.inspect_err(|error| {
        if error.code == WRONGLY_REJECTED {
            workload
                .model()
                .fail(format!("{partition_id:?} at {from}: {}", error.message));
        }
    })?;
    let mut model = workload.model();
    let stable = marks.last_stable_offset.get();
    model.observe_stable_offset(
        partition_id,
        stable,
        least,
        process_run,
        workload.process_run(),
    );
    let found = check_batches(
        &mut model,
        partition_id,
        from,
        isolation,
        stable,
        &fetched.data,
        fetched.aborted,
    );
    Ok(Read {
        has_open_transactions: marks.last_stable_offset != marks.high_watermark,
        ..found
    })
}

/// Filters aborted records as a Kafka consumer does, and passes all records to the model.
fn check_batches(
    model: &mut Model,
    partition_id: PartitionId,
    from: i64,
    isolation: IsolationLevel,
    stable: i64,
    batches: &[u8],
    mut listed: Vec<AbortedTransaction>,
) -> Read {
    let mut found = Read {
        next: from,
        ..Read::default()
    };
    let mut aborted = BTreeSet::new();
    // Everything up to a stable transactional batch has been fsynced.
    let mut lasting = from;
    for batch in split_batches(batches).map(Result::unwrap) {
        found.next = batch.next_offset().get();
        if isolation == ReadCommitted && found.next > stable {
            model.fail(format!(
                "{partition_id:?} is read up to {}, beyond {stable}",
                found.next
            ));
        }
        let Some(producer) = batch.producer_id() else {
            continue;
        };
        lasting = found.next;
        let begun = listed.extract_if(.., |it| it.first_offset <= batch.last_offset());
        aborted.extend(begun.map(|it| it.producer_id));
        if batch.is_control() {
            let outcome = EndMarker::of(&batch).map(|marker| marker.outcome);
            if outcome == Some(TransactionOutcome::Abort) {
                aborted.remove(&producer);
            }
            found.opens.extend(outcome.map(|_| (producer, false)));
            continue;
        }
        let outcome = match aborted.contains(&producer) {
            true => TransactionOutcome::Abort,
            false => TransactionOutcome::Commit,
        };
        let mut decompressed = Vec::new();
        for record in batch
            .records(&mut decompressed, 0)
            .unwrap()
            .map(Result::unwrap)
        {
            let (offset, value) = (record.offset.get(), Value::decode(record.value.unwrap()));
            found.opens.push((producer, true));
            model.observe_record(value, partition_id, offset);
            if isolation == ReadCommitted {
                model.observed(value.transaction, outcome, || {
                    format!("{partition_id:?} at {offset}")
                });
            }
            if offset >= from && outcome == TransactionOutcome::Commit {
                found.records.push((offset, value));
            }
        }
    }
    if isolation == ReadCommitted && partition_id.0 != Topic::Table && lasting > from {
        model.observe_range(partition_id, from..lasting, found.records.len());
    }
    found
}

/// The group's committed offset for a partition of `input`; `None` while it is unstable.
pub(super) async fn group_offset(
    workload: &Workload,
    connection: &DirectConnection,
    partition: i32,
    require_stable: bool,
) -> Result<Option<i64>, ApiError> {
    let least = workload.model().group_offset(partition);
    let index = PartitionIndex::new(partition);
    let command = Command::FetchOffsets {
        by: MemberIdentity::default(),
        topics: Some(vec![(Topic::Input.name().to_owned(), vec![index])]),
        require_stable,
    };
    let Response::Offsets(topics) = call_group(connection, &|| command.clone()).await? else {
        panic!("expected offsets");
    };
    if topics[0].unstable.contains(&index) {
        return Ok(None);
    }
    let committed = topics[0].partitions[0].1.as_ref();
    let mut model = workload.model();
    if let Some(committed) = committed {
        let transaction = committed.metadata.parse().unwrap();
        model.observed(transaction, TransactionOutcome::Commit, || {
            "the group's offset".to_owned()
        });
    }
    let offset = committed.map_or(0, |committed| committed.offset);
    model.observe_group_offset(partition, offset, least);
    Ok(Some(offset))
}

/// Returns when no transaction is open anywhere.
pub(super) async fn all_are_stable(workload: &Rc<Workload>) {
    let connection = workload.connect();
    let mut backoff = 1_000;
    let mut back_off = async || {
        pause_micros(backoff..backoff + 1).await;
        backoff = (backoff * 2).min(4_000_000);
    };
    for partition_id in all_partitions() {
        loop {
            let found = read(
                workload,
                &connection,
                partition_id,
                0,
                ReadCommitted,
                0,
                false,
            )
            .await
            .unwrap();
            if !found.has_open_transactions {
                break;
            }
            back_off().await;
        }
    }
    for partition in 0..PARTITIONS {
        while group_offset(workload, &connection, partition, true)
            .await
            .unwrap()
            .is_none()
        {
            back_off().await;
        }
    }
}

/// Waits until the group has committed offsets past all inputs.
pub(super) async fn all_inputs_are_consumed(workload: &Rc<Workload>) {
    let connection = workload.connect();
    for partition_id in Topic::Input.partition_ids() {
        let (records, _) = read_all(workload, partition_id, ReadCommitted).await;
        let last = records.last().map(|(offset, _)| *offset);
        while last.is_some()
            && group_offset(workload, &connection, partition_id.1, true)
                .await
                .unwrap()
                <= last
        {
            pause_micros(2_000..4_000).await;
        }
    }
}

pub(super) async fn read_everything(workload: &Rc<Workload>) -> CommittedRecords {
    let mut everything = CommittedRecords::new();
    for partition_id in all_partitions() {
        let both = join(
            read_all(workload, partition_id, ReadCommitted),
            read_all(workload, partition_id, ReadUncommitted),
        );
        let ((committed, _), (_, open)) = both.await;
        if let Some(producer) = open {
            workload.model().fail(format!(
                "no marker follows the records of producer {producer} in {partition_id:?}"
            ));
        }
        everything.insert(partition_id, committed);
    }
    everything
}

/// Returns all records of a partition, and a producer with an open transaction, if any.
async fn read_all(
    workload: &Rc<Workload>,
    partition_id: PartitionId,
    isolation: IsolationLevel,
) -> (Vec<(i64, Value)>, Option<ProducerId>) {
    let (connection, mut next) = (workload.connect(), 0);
    let (mut records, mut opens) = (Vec::new(), BTreeMap::new());
    loop {
        let found = read(
            workload,
            &connection,
            partition_id,
            next,
            isolation,
            1 << 20,
            false,
        )
        .await
        .unwrap();
        if found.next == next {
            let open = opens.into_iter().find(|(_, is_open)| *is_open);
            return (records, open.map(|(producer, _)| producer));
        }
        next = found.next;
        records.extend(found.records);
        opens.extend(found.opens);
    }
}
