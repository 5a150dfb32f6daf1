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
    heard: queue::Receiver<FollowerMessage>,
    steps: queue::Sender<FollowerCommand>,
}

enum FollowerMessage {
    FollowerPosition(FollowerPosition),
    FollowerOffsets(FollowerOffsets),
}

/// Follows the current leader, reconnecting whenever the stream ends.
pub(super) async fn follow(cluster: &Cluster, life: &BrokerProcess) {
    loop {
        let (leader, epoch) = {
            let metadata = life.metadata.borrow();
            (metadata.leader, metadata.leader_epoch)
        };
        if let Some(leader) = leader.filter(|it| *it != life.id) {
            copy(cluster, life, leader, epoch).await;
        }
        wait_up_to(10).await;
    }
}

async fn copy(
    cluster: &Cluster,
    life: &BrokerProcess,
    leader: BrokerId,
    epoch: LeaderEpoch,
) -> Option<()> {
    let partition = &life.partition;
    let (words, heard) = queue::bounded(CREDIT);
    let (steps, mut asked) = queue::bounded(CREDIT);
    let (follower, broker_epoch) = (life.id, life.broker_epoch);
    let wire = FollowerStream {
        follower,
        broker_epoch,
        heard,
        steps,
    };
    cluster.life(leader)?.door.try_send(wire).ok()?;
    let take = async |step| taken(cluster, life, partition.follow(step).await);
    let mut position = take(FollowerCommand::Begin(epoch)).await?;
    let mut has_cut = false;
    while partition.reached().is_none() {
        words
            .send(FollowerMessage::FollowerPosition(position))
            .await
            .ok()?;
        let step = receive(cluster, &mut asked, [follower, leader]).await?;
        if let FollowerCommand::Obey(verdict) = &step {
            cluster.saw(match verdict.finding {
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
        while let Some(step) = receive(cluster, &mut asked, [follower, leader]).await {
            take(step).await?;
        }
        Some(())
    };
    let report = async {
        let mut told = None;
        loop {
            let news = partition.news();
            let reached = partition.reached().filter(|it| it.leader_epoch == epoch)?;
            if told.replace(reached) != Some(reached) {
                words
                    .send(FollowerMessage::FollowerOffsets(reached))
                    .await
                    .ok()?;
            }
            news.await;
        }
    };
    select(pin!(append), pin!(report)).await.factor_first().0
}

/// A follower may get epoch errors, but must never find that its leader has lost committed records.
fn taken(
    cluster: &Cluster,
    life: &BrokerProcess,
    response: Result<FollowerPosition, ApiError>,
) -> Option<FollowerPosition> {
    match &response {
        Err(rejection) if rejection.code == ErrorCode::KafkaStorageError => {
            cluster.fail(format!("broker {}: {}", life.id, rejection.message));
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
    life: Rc<BrokerProcess>,
    wire: FollowerStream,
) -> Option<()> {
    let FollowerStream {
        follower,
        broker_epoch,
        mut heard,
        steps,
    } = wire;
    let (partition, ends) = (&life.partition, [follower, life.id]);
    let agreed = loop {
        let FollowerMessage::FollowerPosition(position) =
            receive(&cluster, &mut heard, ends).await?
        else {
            return None;
        };
        let verdict = partition.judge(follower, broker_epoch, &position).ok()?;
        steps.send(FollowerCommand::Obey(verdict)).await.ok()?;
        if verdict.finding == Divergence::Agreed {
            break position.reached;
        }
    };
    let hear = async {
        while let FollowerMessage::FollowerOffsets(reached) =
            receive(&cluster, &mut heard, ends).await?
        {
            partition.follower_reached(follower, reached).ok()?;
        }
        Some(())
    };
    let send = async {
        let (mut from, mut told) = (agreed.log_end_offset, None);
        loop {
            let news = partition.news();
            let share = partition.share(
                follower,
                agreed.leader_epoch,
                from,
                pick(&[1, 2 << 10, 32 << 10]),
            );
            let share = share.await.ok()?.map(|read| read.to_bytes());
            let marks = Some((share.high_watermark, share.urgent_fields()));
            if std::mem::replace(&mut told, marks) == marks && share.batches.is_empty() {
                news.await;
                continue;
            }
            cluster.check_marks(&life);
            from = end_of(&cluster, &share);
            let is_damaged = !cluster.is_healing.get() && one_in(100);
            let share = share.map(|batches| {
                if is_damaged {
                    flip_a_bit(&batches)
                } else {
                    batches
                }
            });
            steps.send(FollowerCommand::Take(share)).await.ok()?;
        }
    };
    select(pin!(hear), pin!(send)).await.factor_first().0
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

fn end_of(cluster: &Cluster, share: &ReplicaBatch) -> Offset {
    split_batches(&share.batches).fold(share.from, |end, batch| {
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
