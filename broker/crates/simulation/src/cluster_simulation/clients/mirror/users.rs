//! The source's consumers and producers, which move at any time.

use std::rc::Rc;

use bytes::Bytes;
use corelog_metadata::OFFSETS_TOPIC;
use corelog_protocol::native::{
    FetchPartitionResponse, FetchResponse, InitProducerIdRequest, InitProducerIdResponse,
    OffsetCommitRequest,
};
use corelog_protocol::record::{ProducerStamp, split_batches};
use corelog_protocol::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, Sequence};

use super::super::client::{Client, Target, UNLIMITED_TRIES};
use super::super::{committer, reader, unchecked};
use super::source::{SOURCE_EPOCH, new_batch};
use super::{FIRST_EPOCH, GROUP, Mirrors, operator};
use crate::cluster_simulation::model::PartitionId;
use crate::cluster_simulation::random::{pause, pick};

/// What the group commits here. It never gets as far in the source.
pub(super) const MOVED_OFFSET: i64 = 1_000_000;

pub(super) async fn read_and_write(mirrors: Rc<Mirrors>, mut client: Client) {
    loop {
        let id = pick(&mirrors.partitions());
        read(&mirrors, &mut client, id).await;
        if unchecked::produce_batch(&mut client, id, &new_batch(1, None))
            .await
            .is_some()
        {
            mirrors.cluster.model().count("produces under faults");
        }
        pause(20..250).await;
    }
}

/// Reads and checks a whole partition. Returns where the produced batches begin, if there are any.
async fn read(mirrors: &Mirrors, client: &mut Client, id: PartitionId) -> Option<Offset> {
    let (mut from, mut produced_from) = (Offset::ZERO, None);
    loop {
        // It has read the earlier batches in the source.
        let epoch = produced_from.is_none().then_some(SOURCE_EPOCH);
        let (found, batches) = fetch(client, id, from, epoch).await?;
        if let Some((_, end)) = found.diverging_epoch {
            if mirrors.is_lossless(id) {
                mirrors.fail(id, format!("sends a consumer back from {from} to {end}"));
            }
            return None;
        }
        if from < found.log_start_offset {
            from = found.log_start_offset;
        } else if batches.is_empty() {
            return produced_from;
        }
        let (source, promoted) = (mirrors.source(id), mirrors.promoted_epoch(id));
        for batch in split_batches(&batches).map(Result::unwrap) {
            let (base, epoch) = (batch.base_offset(), batch.partition_leader_epoch().unwrap());
            let reversal = mirrors.reversals.borrow().get(&id.0).cloned();
            let voided =
                reversal.filter(|(promoted, step)| (*promoted..step.first_epoch).contains(&epoch));
            let checked = if let Some((_, step)) = voided {
                if found.leader_epoch < step.first_epoch {
                    return None;
                }
                // After a loss of records, a leader may have produced below the others' copied end.
                match base < step.end_offsets[id.1.get() as usize] {
                    true => Ok(()),
                    false => Err(format!("keeps offset {base} after its reversal")),
                }
            } else if epoch < FIRST_EPOCH {
                Err(format!("has the epoch {epoch} at offset {base}"))
            } else if promoted.is_none_or(|it| epoch < it) {
                mirrors.cluster.model().count("copied batches read");
                source.check_copy(from, &batch)
            } else if source.has_had(&batch) {
                Err(format!("has copied offset {base} after its promotion"))
            } else {
                produced_from.get_or_insert(base);
                source.check_gap(from, base)
            };
            checked.unwrap_or_else(|fault| mirrors.fail(id, fault));
            from = batch.next_offset();
        }
    }
}

pub(super) async fn fetch(
    client: &mut Client,
    id: PartitionId,
    from: Offset,
    last_fetched_epoch: Option<LeaderEpoch>,
) -> Option<(FetchPartitionResponse, Bytes)> {
    let mut request = reader::request_for(id, from, IsolationLevel::ReadUncommitted, 20);
    request.partitions[0].last_fetched_epoch = last_fetched_epoch;
    let error_of = |it: &FetchResponse| it.partitions[0].error;
    let mut response = client
        .call(1, (Target::Leader(id), &request, &[]), error_of)
        .await?;
    client.expect(
        "a fetch",
        error_of(&response.message),
        &[ErrorCode::OffsetOutOfRange],
    );
    Some((response.message.partitions.remove(0), response.payload))
}

/// A new producer can write, a consumer that is ahead of the copy returns to its end, and the
/// source's last transaction can be aborted.
pub(super) async fn check_promoted(mirrors: &Mirrors, client: &mut Client, id: PartitionId) {
    let request = InitProducerIdRequest { current: None };
    let error_of = |it: &InitProducerIdResponse| it.error;
    let given = client.call(UNLIMITED_TRIES, (Target::Any, &request, &[]), error_of);
    let given = given.await.unwrap().message;
    let stamp = ProducerStamp {
        id: given.producer_id,
        epoch: given.producer_epoch,
        base_sequence: Sequence::ZERO,
        transactional: false,
    };
    let batch = new_batch(1, Some(stamp));
    loop {
        if let Some(offset) = unchecked::produce_batch(client, id, &batch).await
            && let Some(copied_end) = read(mirrors, client, id).await
            && let Some((found, _)) = fetch(client, id, Offset::MAX, Some(SOURCE_EPOCH)).await
        {
            let diverged = found.diverging_epoch;
            if offset < copied_end || diverged != Some((SOURCE_EPOCH, copied_end)) {
                let fault = format!(
                    "is copied up to {copied_end}, produces at {offset}, and diverges at {diverged:?}"
                );
                return mirrors.fail(id, fault);
            }
            if found.last_stable_offset == found.high_watermark {
                return;
            }
            if operator::abort(client, id).await == Some(ErrorCode::None) {
                mirrors.cluster.model().count("aborts after a promotion");
            }
        }
        pause(10..50).await;
    }
}

pub(super) async fn move_group(mirrors: Rc<Mirrors>, mut client: Client) {
    let mut request = OffsetCommitRequest {
        group: GROUP.to_owned(),
        member: None,
        topics: committer::commit_of(mirrors.topics[0], MOVED_OFFSET),
    };
    // Some clients commit no epoch, and some the one that they were given.
    request.topics[0].partitions[0].leader_epoch =
        pick(&[None, Some(SOURCE_EPOCH), Some(FIRST_EPOCH)]);
    for _ in 0..pick(&[0, 2, 5]) {
        pause(50..300).await;
        check_group(&mirrors, &mut client).await;
    }
    let call = (Target::Group(GROUP), &request, &[][..]);
    let response = client
        .call(UNLIMITED_TRIES, call, committer::error_of)
        .await
        .unwrap();
    client.expect("a commit", committer::error_of(&response.message), &[]);
    mirrors.least_offset.set(Some(MOVED_OFFSET));
}

/// Returns false without a response.
pub(super) async fn check_group(mirrors: &Mirrors, client: &mut Client) -> bool {
    let (cluster, least) = (&mirrors.cluster, mirrors.least_offset.get());
    let Some(found) = committer::fetch(client, 1, Target::Group(GROUP), GROUP).await else {
        return false;
    };
    let is_reversed = mirrors.reversals.borrow().contains_key(&mirrors.topics[0]);
    if found < least && !is_reversed && !cluster.model().has_lost_some_of(OFFSETS_TOPIC) {
        cluster.fail(format!("the group is set back from {least:?} to {found:?}"));
    }
    true
}
