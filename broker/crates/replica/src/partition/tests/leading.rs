//! A leader with two scripted followers: the leader lease, the lease wait, leader transfers and
//! markers. Also reads and truncation on a follower.

use std::cell::RefCell;

use corelog_protocol::record::ProducerStamp;
use corelog_protocol::{
    BrokerId, OffsetQuery, ProducerEpoch, ProducerId, RouteHint, Sequence, TransactionOutcome,
};
use corelog_types::{LEASE_DURATION, Marker, ProducerIdAndEpoch, ReadIndex};

use super::*;
use crate::partition::{
    Divergence, DivergenceCheck, Echo, FollowerCommand, FollowerOffsets, FollowerPosition, Leader,
    LeadershipOrigin, LeaseInputs, ListOffsetsCommand, OffsetSpec, ReadFrom, ReplicaBatch,
    SubmittedProduce,
};

mod hung_disk;

const ALL: [BrokerId; 3] = [BrokerId::new(0), BrokerId::new(1), BrokerId::new(2)];
const FIRST: BrokerId = ALL[1];
const SECOND: BrokerId = ALL[2];
const EPOCH: LeaderEpoch = LeaderEpoch::new(4);
const NOT_LEADER: ErrorCode = ErrorCode::NotLeaderOrFollower;
const MOMENT: Duration = Duration::from_millis(100);

struct LeaderFixture {
    rig: Rig,
    read_index: Rc<RefCell<ReadIndex>>,
    echoes: [Echo; 2],
}

impl LeaderFixture {
    /// Both followers have passed the divergence check on the empty log, and have echoed nothing.
    fn new(rig: Rig, beginning: LeadershipOrigin) -> Self {
        let led = Self {
            rig,
            read_index: Rc::default(),
            echoes: Default::default(),
        };
        led.read_index.borrow_mut().reach(0);
        led.assign(Leader::This, &ALL, 1, beginning);
        for (follower, echo) in [FIRST, SECOND].into_iter().zip(&led.echoes) {
            let position = FollowerPosition {
                reached: reached(0),
                last_epoch: None,
                dropped_tombstones_end: Offset::ZERO,
            };
            led.partition().judge(follower, 0, &position).unwrap();
            led.partition().follower_connected(follower, EPOCH, echo);
        }
        led
    }

    fn partition(&self) -> &Rc<Partition> {
        &self.rig.partition
    }

    fn assign(
        &self,
        leader: Leader,
        in_sync: &[BrokerId],
        epoch: i32,
        beginning: LeadershipOrigin,
    ) {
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
            read_index: &self.read_index,
            partition_epoch: epoch,
            electable_replicas: vec![FIRST, SECOND],
            beginning,
        }));
    }

    fn voters_confirm(&self) {
        self.read_index.borrow_mut().add_confirmation(now(), 0);
    }

    fn followers_confirm(&self) {
        self.echoes.iter().for_each(|it| it.set(Some(now())));
    }

    fn has(&self, follower: BrokerId, end: i64) {
        let reached = self.partition().follower_reached(follower, reached(end));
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
        self.partition().list_offsets(command).await.error_code()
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

fn lead<Fut: Future<Output = ()>>(
    beginning: LeadershipOrigin,
    test: impl Fn(LeaderFixture) -> Fut,
) {
    simulate("sync", |rig| test(LeaderFixture::new(rig, beginning)));
}

#[test]
fn the_voters_or_all_electable_replicas_make_a_leader_certain_for_a_lease() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        let has_lease = || led.partition().check_lease().is_ok();
        led.echoes[0].set(Some(now()));
        led.read_index.borrow_mut().add_confirmation(now(), 1);
        assert!(!has_lease(), "one rival, and an image that it lacks");
        for confirm in [
            LeaderFixture::followers_confirm,
            LeaderFixture::voters_confirm,
        ] {
            confirm(&led);
            sleep(LEASE_DURATION - MOMENT).await;
            assert!(has_lease());
            sleep(MOMENT).await;
            assert!(!has_lease());
        }
    });
}

#[test]
fn a_broker_that_reports_trouble_is_without_a_lease_until_it_is_confirmed_afterwards() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        let has_lease = || led.partition().check_lease().is_ok();
        led.voters_confirm();
        led.read_index.borrow_mut().note_fault(now() + MOMENT);
        led.followers_confirm();
        assert!(!has_lease());
        sleep(2 * MOMENT).await;
        assert!(!has_lease(), "it may have been deposed meanwhile");
        led.voters_confirm();
        assert!(has_lease());
    });
}

#[test]
fn a_leader_without_a_lease_says_nothing_on_its_own_word() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        led.commit(numbered(0)).await;
        let out_of_order = || async { led.partition().produce(numbered(7)).await.error_code() };
        assert_eq!(out_of_order().await, NOT_LEADER);
        assert_eq!(led.list(OffsetQuery::Latest).await, NOT_LEADER);
        assert_eq!(led.read(9).await, NOT_LEADER);
        assert_eq!(led.read(1).await, ErrorCode::None, "the doubt is young");
        assert_eq!(led.send(Acks::Leader).await.error_code(), NOT_LEADER);
        assert_eq!(led.read(1).await, NOT_LEADER);
        assert_eq!(led.read(0).await, ErrorCode::None);
        assert_eq!(led.log_end(), 1);

        led.voters_confirm();
        assert_eq!(led.read(9).await, ErrorCode::OffsetOutOfRange);
        assert_eq!(led.list(OffsetQuery::Latest).await, ErrorCode::None);
    });
}

/// During this lease, a new leader may have accepted the batches that appear to be missing.
#[test]
fn a_gap_in_a_sequence_is_told_only_by_a_leader_that_is_confirmed_afterwards() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        led.voters_confirm();
        led.commit(numbered(0)).await;
        let mut gap = led.partition().produce(numbered(7));
        assert!(timeout(MOMENT, &mut gap).await.is_err());
        led.followers_confirm();
        assert_eq!(gap.await.error_code(), ErrorCode::OutOfOrderSequenceNumber);

        sleep(MOMENT).await;
        let unconfirmed = led.partition().produce(numbered(7));
        assert_eq!(unconfirmed.await.error_code(), NOT_LEADER);
    });
}

/// The first batch was rejected before this replica became leader. An expired producer starts above
/// zero.
#[test]
fn the_second_batch_of_an_unknown_producer_does_not_overtake_its_first() {
    for first in [0, 7] {
        lead(LeadershipOrigin::Uncontested, |led| async move {
            led.voters_confirm();
            for sequence in [first + 1, first].into_iter().filter(|it| *it > 0) {
                let early = led.partition().produce(numbered(sequence)).await;
                assert_eq!(early.error_code(), ErrorCode::NotEnoughReplicas);
            }
            led.commit(numbered(first)).await;
            led.commit(numbered(first + 1)).await;
            assert_eq!(led.log_end(), 2);
        });
    }
}

#[test]
fn a_produce_waits_for_a_late_heartbeat() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        let sent = led.send(Acks::Leader);
        sleep(3 * MOMENT).await;
        assert_eq!(led.log_end(), 0);
        led.voters_confirm();
        sent.await.result.unwrap();
    });
}

#[test]
fn an_elected_leader_takes_records_at_once_and_neither_tells_its_end_nor_hands_over() {
    lead(LeadershipOrigin::Elected, |led| async move {
        led.followers_confirm();
        led.commit(produce(1)).await;
        led.assign(Leader::This, &ALL, 2, LeadershipOrigin::Continued);
        let latest = led.list(OffsetQuery::Latest).await;
        assert_eq!(latest, ErrorCode::OffsetNotAvailable);
        assert_eq!(led.list(OffsetQuery::Earliest).await, ErrorCode::None);
        assert!(led.partition().begin_transfer(FIRST).await.is_none());

        let began = now();
        led.partition().wait_for_previous_lease().await;
        assert!(began.elapsed() >= LEASE_DURATION);
        led.followers_confirm();
        assert_eq!(led.list(OffsetQuery::Latest).await, ErrorCode::None);
        assert!(led.partition().begin_transfer(FIRST).await.is_some());
    });
}

#[test]
fn the_lead_is_offered_only_to_a_successor_that_has_all() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        led.followers_confirm();
        led.send(Acks::Leader).await.result.unwrap();
        let hold = led.partition().begin_transfer(FIRST).await.unwrap();
        let held = led.send(Acks::Leader);
        sleep(MOMENT).await;
        assert_eq!((hold.offer(FIRST), led.log_end()), (None, 1));
        drop(hold);
        held.await.result.unwrap();

        led.followers_confirm();
        led.has(FIRST, 2);
        let hold = led.partition().begin_transfer(FIRST).await.unwrap();
        let held = led.send(Acks::All);
        assert_eq!(hold.offer(SECOND), None, "it was not waited for");
        assert_eq!(hold.offer(FIRST).unwrap().leader_epoch, EPOCH);
        assert_eq!(led.list(OffsetQuery::Latest).await, NOT_LEADER);
        let next = RouteHint {
            broker: FIRST,
            shard: ShardId::new(0),
        };
        led.assign(Leader::Other(next), &ALL, 2, LeadershipOrigin::Uncontested);
        assert_eq!((held.await.hint, led.log_end()), (Some(next), 2));
    });
}

/// The first offer gets no response and the second is rejected. The first may still be accepted.
#[test]
fn an_unanswered_offer_suspends_the_lease_until_the_partition_has_changed() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        let has_lease = || {
            led.followers_confirm();
            led.partition().check_lease().is_ok()
        };
        let offer = async || {
            led.followers_confirm();
            led.partition().begin_transfer(FIRST).await?.offer(FIRST)
        };
        led.partition().offer_rejected(offer().await.unwrap());
        assert!(has_lease());
        offer().await.unwrap();
        led.partition().offer_rejected(offer().await.unwrap());
        led.assign(Leader::This, &ALL, 1, LeadershipOrigin::Continued);
        assert!(!has_lease());
        led.commit(produce(1)).await;
        led.assign(Leader::This, &ALL, 2, LeadershipOrigin::Continued);
        assert!(has_lease());
    });
}

/// This leader may be deposed, with the transaction open on its successor.
#[test]
fn a_marker_with_nothing_to_end_is_confirmed_by_the_followers_and_only_in_its_epoch() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        led.commit(numbered(0)).await;
        let late = led.mark(LeaderEpoch::new(3)).await;
        assert_eq!(late.error_code(), ErrorCode::FencedLeaderEpoch);
        let mut marker = led.mark(EPOCH);
        assert!(timeout(LEASE_DURATION, &mut marker).await.is_err());
        led.has(FIRST, 2);
        led.has(SECOND, 2);
        marker.await.result.unwrap();
    });
}

#[test]
fn below_the_minimum_nobody_goes_on_waiting_for_followers() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        let waiting = [led.send(Acks::All), led.mark(EPOCH)];
        sleep(MOMENT).await;
        led.assign(Leader::This, &ALL[..1], 2, LeadershipOrigin::Continued);
        for one in waiting {
            let code = one.await.error_code();
            assert_eq!(code, ErrorCode::NotEnoughReplicasAfterAppend);
        }
        let marker = led.mark(EPOCH).await;
        assert_eq!(marker.error_code(), ErrorCode::NotEnoughReplicas);
    });
}

/// Simulates a deletion that the previous leader requested and only this replica executed.
#[test]
fn a_start_is_told_only_when_all_who_may_lead_have_it() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        led.commit(produce(1)).await;
        let start = Offset::new(1);
        led.partition().shared.move_log_start(start).await.unwrap();
        for follower in [FIRST, SECOND] {
            led.voters_confirm();
            let listed = led.list(OffsetQuery::Earliest).await;
            assert_eq!(listed, ErrorCode::OffsetNotAvailable);
            assert_eq!(led.read(0).await, NOT_LEADER);
            let deleted = FollowerOffsets {
                log_start_offset: start,
                ..reached(1)
            };
            led.partition().follower_reached(follower, deleted).unwrap();
        }
        assert_eq!(led.list(OffsetQuery::Earliest).await, ErrorCode::None);
        assert_eq!(led.read(0).await, ErrorCode::OffsetOutOfRange);
        let share = led.partition().batch_metadata(FIRST, EPOCH, start).unwrap();
        assert_eq!(share.settled_start_offset, start);
    });
}

#[test]
fn on_a_full_disk_retention_waits_neither_for_followers_nor_for_a_leader() {
    let other = Leader::Other(RouteHint {
        broker: FIRST,
        shard: ShardId::new(0),
    });
    for (leader, in_sync) in [(Leader::This, &ALL[..1]), (other, &ALL[..])] {
        lead(LeadershipOrigin::Uncontested, |led| async move {
            led.commit(produce(1)).await;
            led.assign(leader, in_sync, 2, LeadershipOrigin::Continued);
            let brief = TopicConfig {
                retention_ms: Some(Duration::from_secs(1)),
                ..config("sync")
            };
            let shared = &led.partition().shared;
            shared.retention.set((&brief).into());
            sleep(Duration::from_secs(60)).await;
            led.partition().enforce_retention().await.unwrap();
            assert_eq!(shared.log.log_start_offset().get(), 0);
            led.rig.disk.leave_room(Some(0));
            led.partition().enforce_retention().await.unwrap();
            assert_eq!(shared.log.log_start_offset().get(), 1);
        });
    }
}

#[test]
fn a_follower_shows_what_it_knows_to_be_committed_and_judges_no_position_beyond_it() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        let leader = RouteHint {
            broker: FIRST,
            shard: ShardId::new(0),
        };
        led.assign(
            Leader::Other(leader),
            &ALL,
            2,
            LeadershipOrigin::Uncontested,
        );
        led.voters_confirm();
        let read = |offset, wait| {
            let partition = Rc::clone(led.partition());
            spawn(async move {
                partition
                    .fetch_from(ReadFrom::AnyReplica, fetch(offset, wait))
                    .await
            })
        };
        let unagreed = read(0, Duration::ZERO).await;
        assert_eq!(unagreed.error_code(), NOT_LEADER);
        let agreed = FollowerCommand::Obey(DivergenceCheck {
            leader_epoch: EPOCH,
            asked_end_offset: Offset::ZERO,
            log_start_offset: Offset::ZERO,
            finding: Divergence::Agreed,
        });
        let share = |from, batches, high_watermark| {
            FollowerCommand::Take(ReplicaBatch {
                leader_epoch: EPOCH,
                from: Offset::new(from),
                batches,
                high_watermark: Offset::new(high_watermark),
                epoch_start_offset: Offset::ZERO,
                is_sync: false,
                is_gapless: false,
                settled_start_offset: Offset::ZERO,
                log_start_offset: Offset::ZERO,
                dropped_tombstones_end: Offset::ZERO,
            })
        };
        for step in [agreed, share(0, batch(3, 10), 0)] {
            led.partition().follow(step).await.unwrap();
        }
        let mut waiting = read(0, Duration::from_secs(60));
        assert!(timeout(MOMENT, &mut waiting).await.is_err());
        led.partition()
            .follow(share(3, Bytes::new(), 3))
            .await
            .unwrap();
        let fetched = timeout(MOMENT, waiting).await.unwrap();
        assert!(!fetched.result.unwrap().data.is_empty());

        let beyond = read(4, Duration::ZERO).await;
        assert_eq!(
            (beyond.error_code(), beyond.hint),
            (NOT_LEADER, Some(leader))
        );
        assert_eq!(led.read(0).await, NOT_LEADER, "it has named no rack");
    });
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
    let agreed = FollowerCommand::Obey(DivergenceCheck {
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

/// Followers delete first. A consumer that reset to their log start offset would skip records that
/// the leader still has.
#[test]
fn a_follower_says_out_of_range_only_below_the_log_start_of_its_leader() {
    simulate("sync", |rig| async move {
        follow_at(&rig, "sync").await;
        for from in [0, 3, 6] {
            let share = batch_of_three(from, from);
            rig.partition
                .follow(FollowerCommand::Take(share))
                .await
                .unwrap();
        }
        let out_of_range = ErrorCode::OffsetOutOfRange;
        for (leader_start, offset, code, told_start) in [
            (0, 0, NOT_LEADER, None),
            (3, 2, out_of_range, Some(3)),
            (3, 3, NOT_LEADER, None),
            (6, 5, out_of_range, Some(6)),
            (6, 6, ErrorCode::None, Some(6)),
        ] {
            let share = ReplicaBatch {
                batches: Bytes::new(),
                log_start_offset: Offset::new(6),
                settled_start_offset: Offset::new(leader_start),
                ..batch_of_three(9, 9)
            };
            rig.partition
                .follow(FollowerCommand::Take(share))
                .await
                .unwrap();
            let command = fetch(offset, Duration::ZERO);
            let read = rig
                .partition
                .fetch_from(ReadFrom::AnyReplica, command)
                .await;
            let start = read.marks.map(|it| it.log_start_offset.get());
            assert_eq!(
                (read.error_code(), start),
                (code, told_start),
                "offset {offset}, the leader starts at {leader_start}"
            );
        }
    });
}

/// Compaction has removed a transaction at offsets 3 to 9. The leader still requires an fsync past
/// it for the ISR.
#[test]
fn a_follower_that_has_caught_up_flushes_though_it_got_no_transaction() {
    simulate("written", |rig| async move {
        follow_at(&rig, "written").await;
        for share in [batch_of_three(0, 0), batch_of_three(3, 10)] {
            rig.partition
                .follow(FollowerCommand::Take(share))
                .await
                .unwrap();
            sleep(10 * MOMENT).await;
        }
        assert_eq!(rig.partition.reached(), Some(reached(13)));
    });
}

#[test]
fn a_leader_at_sync_waits_for_the_flush_of_a_follower_with_a_weaker_setting() {
    lead(LeadershipOrigin::Continued, |led| async move {
        let sent = led.send(Acks::All);
        sleep(MOMENT).await;
        let fsync_waiters = FollowerOffsets {
            flushed_end_offset: Offset::ZERO,
            ..reached(led.log_end())
        };
        led.has(FIRST, led.log_end());
        led.partition()
            .follower_reached(SECOND, fsync_waiters)
            .unwrap();
        assert_eq!(led.rig.high_watermark(), 0);
        led.has(SECOND, led.log_end());
        sent.await.result.unwrap();
    });
}

#[test]
fn a_follower_with_a_weaker_setting_flushes_for_a_leader_at_sync() {
    for (is_sync, flushed) in [(false, 0), (true, 3)] {
        simulate("written", |rig| async move {
            follow_at(&rig, "written").await;
            let share = ReplicaBatch {
                is_sync,
                ..batch_of_three(0, 0)
            };
            rig.partition
                .follow(FollowerCommand::Take(share))
                .await
                .unwrap();
            sleep(10 * MOMENT).await;
            let reached = rig.partition.reached().unwrap();
            assert_eq!(reached.flushed_end_offset.get(), flushed);
        });
    }
}

#[test]
fn a_follower_that_is_lowered_still_flushes_what_it_took_at_sync() {
    simulate("sync", |rig| async move {
        follow_at(&rig, "sync").await;
        let share = ReplicaBatch {
            is_sync: true,
            ..batch_of_three(0, 0)
        };
        rig.partition
            .follow(FollowerCommand::Take(share))
            .await
            .unwrap();
        let flushed = || rig.partition.reached().unwrap().flushed_end_offset.get();
        assert_eq!(flushed(), 0);
        assign_to_follow(&rig, "written");
        let told = async {
            while flushed() < 3 {
                rig.partition.news().await;
            }
        };
        timeout(10 * MOMENT, told).await.unwrap();
    });
}

#[test]
fn a_leader_at_sync_offers_the_lead_only_to_a_successor_that_has_flushed() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        led.followers_confirm();
        led.send(Acks::Leader).await.result.unwrap();
        let fsync_waiters = FollowerOffsets {
            flushed_end_offset: Offset::ZERO,
            ..reached(led.log_end())
        };
        led.partition()
            .follower_reached(FIRST, fsync_waiters)
            .unwrap();
        let hold = led.partition().begin_transfer(FIRST).await.unwrap();
        assert_eq!(hold.offer(FIRST), None);
        led.has(FIRST, led.log_end());
        assert!(hold.offer(FIRST).is_some());
    });
}

#[test]
fn the_end_is_told_only_by_a_leader_that_is_confirmed_after_the_request() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        let list = |query, asked| {
            let command = ListOffsetsCommand {
                topic_partition: ID,
                leader_epoch: None,
                isolation: IsolationLevel::ReadUncommitted,
                query: OffsetSpec::Listed(query),
            };
            Box::pin(led.partition().list_confirmed_offsets(command, asked))
        };
        for confirm in [
            LeaderFixture::followers_confirm,
            LeaderFixture::voters_confirm,
        ] {
            led.voters_confirm();
            sleep(MOMENT).await;
            let asked = now();
            list(OffsetQuery::Earliest, asked).await.result.unwrap();
            let mut latest = list(OffsetQuery::Latest, asked);
            assert!(timeout(MOMENT, &mut latest).await.is_err());
            confirm(&led);
            latest.await.result.unwrap();
            // The request's next partition does not wait again.
            sleep(MOMENT).await;
            list(OffsetQuery::Latest, asked).await.result.unwrap();
        }
        let unconfirmed = list(OffsetQuery::Latest, now()).await;
        assert_eq!(unconfirmed.error_code(), NOT_LEADER);
    });
}

/// Follows with offsets 0 to 6 of [`EPOCH`], then is told by the next leader to truncate to 3.
async fn truncate_for_next_leader(rig: &Rig, unproven_before: Option<LeaderEpoch>) -> ErrorCode {
    follow_at(rig, "sync").await;
    for from in [0, 3] {
        let share = ReplicaBatch {
            high_watermark: Offset::ZERO,
            ..batch_of_three(from, from)
        };
        rig.partition
            .follow(FollowerCommand::Take(share))
            .await
            .unwrap();
    }
    rig.partition.set_unproven_before(unproven_before);
    let verdict = FollowerCommand::Obey(DivergenceCheck {
        leader_epoch: EPOCH,
        asked_end_offset: Offset::new(6),
        log_start_offset: Offset::ZERO,
        finding: Divergence::Diverged {
            epoch: Some(EPOCH),
            end: Offset::new(3),
        },
    });
    let obeyed = rig.partition.follow(verdict).await;
    obeyed.map_or_else(|rejection| rejection.code, |_| ErrorCode::None)
}

const NEXT_EPOCH: Option<LeaderEpoch> = Some(LeaderEpoch::new(5));

/// All brokers have crashed, and the elected leader's disk has lost records that this follower has.
#[test]
fn records_that_are_cut_without_proof_are_kept_in_the_quarantine() {
    simulate("sync", |rig| async move {
        assert_eq!(
            truncate_for_next_leader(&rig, NEXT_EPOCH).await,
            ErrorCode::None
        );
        assert_eq!(rig.partition.log_end_offset().get(), 3);
        let [folder] = &rig.log.quarantined().await.unwrap()[..] else {
            panic!("not one folder");
        };
        assert!(folder.starts_with("topic-0.") && folder.ends_with(".cut"));
        let segment = format!("quarantine/{folder}/00000000000000000003.log");
        let storage = Storage::simulated(rig.disk.clone());
        let kept = storage.read_file(segment.as_ref(), 1 << 20).await.unwrap();
        let (batch, rest) = corelog_protocol::record::BatchView::parse(&kept).unwrap();
        batch.verify_crc().unwrap();
        assert_eq!(
            (batch.base_offset().get(), batch.next_offset().get()),
            (3, 6)
        );
        assert!(rest.is_empty());
    });
}

#[test]
fn a_cut_with_proof_leaves_nothing_in_the_quarantine() {
    for unproven_before in [None, Some(EPOCH)] {
        simulate("sync", |rig| async move {
            truncate_for_next_leader(&rig, unproven_before).await;
            assert_eq!(rig.partition.log_end_offset().get(), 3);
            assert!(rig.log.quarantined().await.unwrap().is_empty());
        });
    }
}

#[test]
fn a_log_whose_end_cannot_be_copied_stays_whole() {
    simulate("sync", |rig| async move {
        // A regular file blocks the quarantine directory.
        let storage = Storage::simulated(rig.disk.clone());
        storage
            .replace_file("quarantine".as_ref(), b"")
            .await
            .unwrap();
        let rejected = truncate_for_next_leader(&rig, NEXT_EPOCH).await;
        assert_eq!(rejected, ErrorCode::KafkaStorageError);
        assert!(rig.partition.has_rejected_truncation());
        assert_eq!(rig.partition.log_end_offset().get(), 6);
    });
}

#[test]
fn a_long_end_is_copied_in_several_segments_up_to_the_limit() {
    simulate("sync", |rig| async move {
        for _ in 0..5 {
            let produced = rig.partition.produce(produce_bytes(batch(1, 400_000)));
            produced.await.result.unwrap();
        }
        let (log, from) = (&rig.partition.shared.log, Offset::new(1));
        assert!(log.copy_to_quarantine(from, 1 << 20).await.is_err());
        assert!(rig.log.quarantined().await.unwrap().is_empty());
        let path = log.copy_to_quarantine(from, 2 << 20).await.unwrap();
        let files = Storage::simulated(rig.disk.clone())
            .list(&path)
            .await
            .unwrap();
        assert!(files.len() > 1);
        let bytes: u64 = files.iter().map(|it| it.len).sum();
        assert_eq!(bytes, log.size_bytes() / 5 * 4);
    });
}

#[test]
fn a_leader_at_written_has_a_follower_at_memory_flush_and_counts_only_that() {
    lead(LeadershipOrigin::Continued, |led| async move {
        let assignment = Assignment {
            partition_epoch: 1,
            replicas: &ALL,
            in_sync_replicas: &ALL,
            min_in_sync: 2,
            ..Assignment::alone(EPOCH)
        };
        led.partition().assign(&assignment, &config("written"));
        let sent = led.send(Acks::All);
        sleep(MOMENT).await;
        let report = |follower, is_at_memory, flushed| {
            let report = FollowerOffsets {
                flushed_end_offset: Offset::new(flushed),
                is_at_memory,
                ..reached(1)
            };
            led.partition().follower_reached(follower, report).unwrap();
            let marks = led
                .partition()
                .batch_metadata(follower, EPOCH, Offset::new(1));
            marks.unwrap().is_sync
        };
        assert!(!report(FIRST, false, 0));
        assert!(report(SECOND, true, 0));
        assert_eq!(led.rig.high_watermark(), 0);
        report(SECOND, true, 1);
        sent.await.result.unwrap();
    });
}
