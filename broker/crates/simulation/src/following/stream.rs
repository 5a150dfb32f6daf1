//! A simulated replication stream: it delivers messages in order and with delays, until it breaks.

use std::pin::pin;
use std::rc::Rc;

use bytes::Bytes;
use corelog_protocol::record::split_batches;
use corelog_protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset};
use corelog_replica::partition::{
    Divergence, FollowerCommand, FollowerOffsets, FollowerPosition, ReplicaBatch,
};
use corelog_runtime::queue;
use corelog_types::ApiError;
use futures_util::future::select;

use super::broker::BrokerProcess;
use super::model::Coverage;
use super::{Cluster, one_in, pick, wait_up_to};

/// Messages in flight in each direction.
const CREDIT: usize = 4;

/// The leader's end.
pub(super) struct FollowerStream {
    follower: BrokerId,
    broker_epoch: i64,
    from_follower: queue::Receiver<FollowerMessage>,
    steps: queue::Sender<FollowerCommand>,
}

enum FollowerMessage {
    FollowerPosition(FollowerPosition),
    FollowerOffsets(FollowerOffsets),
}

/// Follows the current leader, reconnecting whenever the stream ends.
pub(super) async fn follow(cluster: &Cluster, process: &BrokerProcess) {
    loop {
        let (leader, epoch) = {
            let metadata = process.metadata.borrow();
            (metadata.leader, metadata.leader_epoch)
        };
        if let Some(leader) = leader.filter(|it| *it != process.id) {
            copy(cluster, process, leader, epoch).await;
        }
        wait_up_to(10).await;
    }
}

async fn copy(
    cluster: &Cluster,
    process: &BrokerProcess,
    leader: BrokerId,
    epoch: LeaderEpoch,
) -> Option<()> {
    let partition = &process.partition;
    let (to_leader, from_follower) = queue::bounded(CREDIT);
    let (steps, mut from_leader) = queue::bounded(CREDIT);
    let (follower, broker_epoch) = (process.id, process.broker_epoch);
    let wire = FollowerStream {
        follower,
        broker_epoch,
        from_follower,
        steps,
    };
    cluster.process(leader)?.acceptor.try_send(wire).ok()?;
    let take = async |step| taken(cluster, process, partition.follow(step).await);
    let mut position = take(FollowerCommand::Begin(epoch)).await?;
    let mut has_cut = false;
    while partition.reached().is_none() {
        to_leader
            .send(FollowerMessage::FollowerPosition(position))
            .await
            .ok()?;
        let step = receive(cluster, &mut from_leader, [follower, leader]).await?;
        if let FollowerCommand::ApplyDivergenceCheck(divergence) = &step {
            cluster.saw(match divergence.finding {
                Divergence::Agreed => Coverage::Agreement,
                Divergence::Diverged { .. } if std::mem::replace(&mut has_cut, true) => {
                    Coverage::SecondCut
                }
                Divergence::Diverged { .. } => Coverage::Cut,
                Divergence::Outdated {
                    lacks_tombstones: true,
                } => Coverage::CopyForTombstones,
                Divergence::Outdated {
                    lacks_tombstones: false,
                } => Coverage::CopyBehindTheStart,
            });
        }
        position = take(step).await?;
    }
    let append = async {
        while let Some(step) = receive(cluster, &mut from_leader, [follower, leader]).await {
            take(step).await?;
        }
        Some(())
    };
    let report = async {
        let mut last_sent = None;
        loop {
            let changed = partition.changed();
            let reached = partition.reached().filter(|it| it.leader_epoch == epoch)?;
            if last_sent.replace(reached) != Some(reached) {
                to_leader
                    .send(FollowerMessage::FollowerOffsets(reached))
                    .await
                    .ok()?;
            }
            changed.await;
        }
    };
    select(pin!(append), pin!(report)).await.factor_first().0
}

/// A follower may get epoch errors, but must never find that its leader has lost committed records.
fn taken(
    cluster: &Cluster,
    process: &BrokerProcess,
    response: Result<FollowerPosition, ApiError>,
) -> Option<FollowerPosition> {
    match &response {
        Err(rejection) if rejection.code == ErrorCode::KafkaStorageError => {
            cluster.fail(format!("broker {}: {}", process.id, rejection.message));
        }
        Err(rejection) if rejection.code == ErrorCode::CorruptMessage => {
            cluster.saw(Coverage::DamageRefused)
        }
        _ => {}
    }
    response.ok()
}

/// Serves one follower until the stream ends.
pub(super) async fn feed(
    cluster: Rc<Cluster>,
    process: Rc<BrokerProcess>,
    wire: FollowerStream,
) -> Option<()> {
    let FollowerStream {
        follower,
        broker_epoch,
        mut from_follower,
        steps,
    } = wire;
    let (partition, ends) = (&process.partition, [follower, process.id]);
    let agreed = loop {
        let FollowerMessage::FollowerPosition(position) =
            receive(&cluster, &mut from_follower, ends).await?
        else {
            return None;
        };
        let divergence = partition
            .check_divergence(follower, broker_epoch, &position)
            .ok()?;
        steps
            .send(FollowerCommand::ApplyDivergenceCheck(divergence))
            .await
            .ok()?;
        if divergence.finding == Divergence::Agreed {
            break position.reached;
        }
    };
    let receive_offsets = async {
        while let FollowerMessage::FollowerOffsets(reached) =
            receive(&cluster, &mut from_follower, ends).await?
        {
            partition.update_follower_offsets(follower, reached).ok()?;
        }
        Some(())
    };
    let send = async {
        let (mut from, mut last_sent) = (agreed.log_end_offset, None);
        loop {
            let changed = partition.changed();
            let replica_batch = partition.read_for_follower(
                follower,
                agreed.leader_epoch,
                from,
                pick(&[1, 2 << 10, 32 << 10]),
            );
            let replica_batch = replica_batch.await.ok()?.map(|read| read.to_bytes());
            let marks = Some((replica_batch.high_watermark, replica_batch.urgent_fields()));
            if std::mem::replace(&mut last_sent, marks) == marks && replica_batch.batches.is_empty()
            {
                changed.await;
                continue;
            }
            cluster.check_marks(&process);
            from = end_of(&cluster, &replica_batch);
            let is_damaged = !cluster.is_healing.get() && one_in(100);
            let replica_batch = replica_batch.map(|batches| {
                if is_damaged {
                    flip_a_bit(&batches)
                } else {
                    batches
                }
            });
            steps
                .send(FollowerCommand::Append(replica_batch))
                .await
                .ok()?;
        }
    };
    select(pin!(receive_offsets), pin!(send))
        .await
        .factor_first()
        .0
}

async fn receive<T>(
    cluster: &Cluster,
    from: &mut queue::Receiver<T>,
    ends: [BrokerId; 2],
) -> Option<T> {
    let message = from.recv().await?;
    wait_up_to(1).await;
    let is_cut = ends.iter().any(|it| cluster.broker(*it).is_cut_off.get());
    (!is_cut).then_some(message)
}

fn end_of(cluster: &Cluster, replica_batch: &ReplicaBatch) -> Offset {
    split_batches(&replica_batch.batches).fold(replica_batch.from, |end, batch| {
        let batch = batch.unwrap();
        match batch.base_offset().cmp(&end) {
            std::cmp::Ordering::Less => cluster.saw(Coverage::StartWithinABatch),
            std::cmp::Ordering::Equal => {}
            std::cmp::Ordering::Greater => cluster.saw(Coverage::Gap),
        }
        batch.next_offset()
    })
}

fn flip_a_bit(batches: &[u8]) -> Bytes {
    let mut damaged = batches.to_vec();
    if let Some(last) = damaged.last_mut() {
        *last ^= 1;
    }
    damaged.into()
}
