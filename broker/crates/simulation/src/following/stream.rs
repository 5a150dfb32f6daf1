//! A simulated replication stream: it delivers messages in order and with delays, until it breaks.

use std::pin::pin;
use std::rc::Rc;

use bytes::Bytes;
use corelog_protocol::record::split_batches;
use corelog_protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset};
use corelog_replica::partition::{Finding, Position, Reached, Share, Step};
use corelog_runtime::queue;
use corelog_types::Refusal;
use futures_util::future::select;

use super::broker::Life;
use super::model::Seen;
use super::{Cluster, one_in, pick, wait_up_to};

/// Messages in flight in each direction.
const CREDIT: usize = 4;

/// The leader's end.
pub(super) struct Wire {
    follower: BrokerId,
    broker_epoch: i64,
    heard: queue::Receiver<Word>,
    steps: queue::Sender<Step>,
}

enum Word {
    Position(Position),
    Reached(Reached),
}

/// Follows the current leader, reconnecting whenever the stream ends.
pub(super) async fn follow(cluster: &Cluster, life: &Life) {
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

async fn copy(cluster: &Cluster, life: &Life, leader: BrokerId, epoch: LeaderEpoch) -> Option<()> {
    let partition = &life.partition;
    let (words, heard) = queue::bounded(CREDIT);
    let (steps, mut asked) = queue::bounded(CREDIT);
    let (follower, broker_epoch) = (life.id, life.broker_epoch);
    let wire = Wire {
        follower,
        broker_epoch,
        heard,
        steps,
    };
    cluster.life(leader)?.door.try_send(wire).ok()?;
    let take = async |step| taken(cluster, life, partition.follow(step).await);
    let mut position = take(Step::Begin(epoch)).await?;
    let mut has_cut = false;
    while partition.reached().is_none() {
        words.send(Word::Position(position)).await.ok()?;
        let step = receive(cluster, &mut asked, [follower, leader]).await?;
        if let Step::Obey(verdict) = &step {
            cluster.saw(match verdict.finding {
                Finding::Agreed => Seen::Agreement,
                Finding::Diverged { .. } if std::mem::replace(&mut has_cut, true) => {
                    Seen::SecondCut
                }
                Finding::Diverged { .. } => Seen::Cut,
                Finding::Outdated {
                    lacks_tombstones: true,
                } => Seen::CopyForTombstones,
                Finding::Outdated {
                    lacks_tombstones: false,
                } => Seen::CopyBehindTheStart,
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
                words.send(Word::Reached(reached)).await.ok()?;
            }
            news.await;
        }
    };
    select(pin!(append), pin!(report)).await.factor_first().0
}

/// A follower may get epoch errors, but must never find that its leader has lost committed records.
fn taken(cluster: &Cluster, life: &Life, answer: Result<Position, Refusal>) -> Option<Position> {
    match &answer {
        Err(refusal) if refusal.code == ErrorCode::KafkaStorageError => {
            cluster.fail(format!("broker {}: {}", life.id, refusal.message));
        }
        Err(refusal) if refusal.code == ErrorCode::CorruptMessage => {
            cluster.saw(Seen::DamageRefused)
        }
        _ => {}
    }
    answer.ok()
}

/// Serves one follower until the stream ends.
pub(super) async fn feed(cluster: Rc<Cluster>, life: Rc<Life>, wire: Wire) -> Option<()> {
    let Wire {
        follower,
        broker_epoch,
        mut heard,
        steps,
    } = wire;
    let (partition, ends) = (&life.partition, [follower, life.id]);
    let agreed = loop {
        let Word::Position(position) = receive(&cluster, &mut heard, ends).await? else {
            return None;
        };
        let verdict = partition.judge(follower, broker_epoch, &position).ok()?;
        steps.send(Step::Obey(verdict)).await.ok()?;
        if verdict.finding == Finding::Agreed {
            break position.reached;
        }
    };
    let hear = async {
        while let Word::Reached(reached) = receive(&cluster, &mut heard, ends).await? {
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
            let marks = Some((share.high_watermark, share.urgent_marks()));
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
            steps.send(Step::Take(share)).await.ok()?;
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

fn end_of(cluster: &Cluster, share: &Share) -> Offset {
    split_batches(&share.batches).fold(share.from, |end, batch| {
        let batch = batch.unwrap();
        match batch.base_offset().cmp(&end) {
            std::cmp::Ordering::Less => cluster.saw(Seen::StartWithinABatch),
            std::cmp::Ordering::Equal => {}
            std::cmp::Ordering::Greater => cluster.saw(Seen::Gap),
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
