//! One replica of three, as leader or follower. The tests script the other two.

use std::cell::RefCell;

use corelog_protocol::record::ProducerStamp;
use corelog_protocol::{
    BrokerId, OffsetQuery, ProducerEpoch, ProducerId, RouteHint, Sequence, TransactionOutcome,
};
use corelog_types::{LEASE_DURATION, Marker, ProducerIdAndEpoch, QuorumConfirmations};

use super::*;
use crate::partition::{
    Divergence, DivergenceCheck, FollowerCommand, FollowerOffsets, FollowerPosition, Leader,
    LeadershipOrigin, LeaseInputs, ListOffsetsCommand, OffsetSpec, ReadFrom, ReplicaBatch,
    SharedLeaseProbes, SubmittedProduce,
};

mod appends;
mod durability;
mod flush_messages;
mod follower_reads;
mod hung_disk;
mod lease;
mod log_start;
mod tombstones;
mod transfers;
mod truncation;

const ALL: [BrokerId; 3] = [BrokerId::new(0), BrokerId::new(1), BrokerId::new(2)];
const FIRST: BrokerId = ALL[1];
const SECOND: BrokerId = ALL[2];
const EPOCH: LeaderEpoch = LeaderEpoch::new(4);
const NOT_LEADER: ErrorCode = ErrorCode::NotLeaderOrFollower;
const MOMENT: Duration = Duration::from_millis(100);

struct LeaderFixture {
    rig: Rig,
    quorum_confirmations: Rc<RefCell<QuorumConfirmations>>,
    echoes: [SharedLeaseProbes; 2],
}

impl LeaderFixture {
    /// Both followers have passed the divergence check on the empty log, and have echoed nothing.
    fn new(rig: Rig, origin: LeadershipOrigin) -> Self {
        let fixture = Self {
            rig,
            quorum_confirmations: Rc::default(),
            echoes: Default::default(),
        };
        fixture.quorum_confirmations.borrow_mut().reach(0);
        fixture.assign(Leader::This, &ALL, 1, origin);
        for (follower, echo) in [FIRST, SECOND].into_iter().zip(&fixture.echoes) {
            let position = FollowerPosition {
                reached: reached(0),
                last_epoch: None,
                dropped_tombstones_end: Offset::ZERO,
            };
            fixture
                .partition()
                .check_divergence(follower, 0, &position)
                .unwrap();
            fixture
                .partition()
                .follower_connected(follower, EPOCH, echo);
        }
        fixture
    }

    fn partition(&self) -> &Rc<Partition> {
        &self.rig.partition
    }

    fn assign(&self, leader: Leader, in_sync: &[BrokerId], epoch: i32, origin: LeadershipOrigin) {
        let assignment = Assignment {
            leader,
            partition_epoch: epoch,
            replicas: &ALL,
            in_sync_replicas: in_sync,
            min_in_sync: 2,
            ..Assignment::alone(EPOCH)
        };
        self.partition().assign(&assignment, &config("sync"));
        self.partition().update_lease(Some(LeaseInputs {
            quorum_confirmations: &self.quorum_confirmations,
            partition_epoch: epoch,
            electable_replicas: vec![FIRST, SECOND],
            origin,
        }));
    }

    fn voters_confirm(&self) {
        self.quorum_confirmations
            .borrow_mut()
            .add_confirmation(now(), 0);
    }

    fn followers_confirm(&self) {
        self.echoes.iter().for_each(|it| it.set(Some(now())));
    }

    fn has(&self, follower: BrokerId, end: i64) {
        let reached = self
            .partition()
            .update_follower_offsets(follower, reached(end));
        reached.unwrap();
    }

    fn send(&self, acks: Acks) -> SubmittedProduce {
        self.partition()
            .produce(ProduceCommand { acks, ..produce(1) })
    }

    async fn list(&self, query: OffsetQuery) -> ErrorCode {
        let command = ListOffsetsCommand {
            topic_partition: ID,
            leader_epoch: None,
            isolation: IsolationLevel::ReadUncommitted,
            query: OffsetSpec::Listed(query),
        };
        let asked = now();
        self.partition()
            .list_offsets(command, asked)
            .await
            .error_code()
    }

    async fn read(&self, offset: i64) -> ErrorCode {
        let fetched = self.partition().fetch(fetch(offset, Duration::ZERO));
        fetched.await.error_code()
    }

    fn log_end(&self) -> i64 {
        self.partition().log_end_offset().get()
    }

    /// Produces, and has both followers replicate the result.
    async fn commit(&self, command: ProduceCommand) {
        let sent = self.partition().produce(command);
        sleep(MOMENT).await;
        self.has(FIRST, self.log_end());
        self.has(SECOND, self.log_end());
        sent.await.result.unwrap();
    }

    fn mark(&self, leader_epoch: LeaderEpoch) -> SubmittedProduce {
        let (id, epoch) = (ProducerId::new(1), ProducerEpoch::ZERO);
        self.partition().end_transaction(Marker {
            producer: ProducerIdAndEpoch { id, epoch },
            epoch_after: epoch,
            outcome: TransactionOutcome::Commit,
            coordinator_epoch: Some(LeaderEpoch::ZERO),
            leader_epoch: Some(leader_epoch),
        })
    }
}

fn reached(end: i64) -> FollowerOffsets {
    FollowerOffsets {
        leader_epoch: EPOCH,
        log_start_offset: Offset::ZERO,
        log_end_offset: Offset::new(end),
        durable_end_offset: Offset::new(end),
        flushed_end_offset: Offset::new(end),
        is_at_memory: false,
    }
}

fn numbered(sequence: i32) -> ProduceCommand {
    let mut builder = BatchBuilder::new(Compression::None, 128);
    let timestamp = Timestamp::new(corelog_runtime::unix_millis());
    builder.append(timestamp, None, Some(b"x"), &[]).unwrap();
    produce_bytes(builder.finish(Some(ProducerStamp {
        id: ProducerId::new(1),
        epoch: ProducerEpoch::ZERO,
        base_sequence: Sequence::new(sequence),
        transactional: false,
    })))
}

fn lead<Fut: Future<Output = ()>>(origin: LeadershipOrigin, test: impl Fn(LeaderFixture) -> Fut) {
    simulate("sync", |rig| test(LeaderFixture::new(rig, origin)));
}

fn assign_to_follow(rig: &Rig, durability: &str) {
    let assignment = Assignment {
        leader: Leader::Other(RouteHint {
            broker: FIRST,
            shard: ShardId::new(0),
        }),
        partition_epoch: 1,
        replicas: &ALL,
        in_sync_replicas: &ALL[1..],
        ..Assignment::alone(EPOCH)
    };
    rig.partition.assign(&assignment, &config(durability));
}

async fn follow_at(rig: &Rig, durability: &str) {
    assign_to_follow(rig, durability);
    let agreed = FollowerCommand::ApplyDivergenceCheck(DivergenceCheck {
        leader_epoch: EPOCH,
        asked_end_offset: Offset::ZERO,
        log_start_offset: Offset::ZERO,
        finding: Divergence::Agreed,
    });
    rig.partition.follow(agreed).await.unwrap();
}

/// Three records starting at `base`, from a leader whose high watermark is 13.
fn batch_of_three(from: i64, base: i64) -> ReplicaBatch<Bytes> {
    let mut bytes = batch(3, 10).to_vec();
    corelog_protocol::record::patch_base_offset(&mut bytes, Offset::new(base), EPOCH);
    ReplicaBatch {
        leader_epoch: EPOCH,
        from: Offset::new(from),
        batches: Bytes::from(bytes),
        high_watermark: Offset::new(13),
        epoch_start_offset: Offset::ZERO,
        is_sync: false,
        is_gapless: false,
        settled_start_offset: Offset::ZERO,
        log_start_offset: Offset::ZERO,
        dropped_tombstones_end: Offset::ZERO,
    }
}
