//! Share groups: their members, and the stored state of their partitions.

use std::sync::Arc;
use std::time::Duration;

use corelog_config::ShareOffsetReset;
use corelog_protocol::ErrorCode::{
    self, CoordinatorLoadInProgress, FencedLeaderEpoch, FencedMemberEpoch, FencedStateEpoch,
    GroupIdNotFound, GroupMaxSizeReached, InvalidRequest, NonEmptyGroup, UnknownMemberId,
    UnknownServerError,
};
use corelog_protocol::kafka::{DecodedGroupRecord, GroupRecord};
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_types::{MemberId, TopicPartition};

use super::fixture::{Fixture, SESSION, commit, join, partition};
use crate::group::consumer::{Topic, Topics};
use crate::group::coordinator::*;
use crate::group::share::*;
use crate::share::{EpochHistory, StoredState};

mod memory;
mod starts;

const GROUP: &str = "g";

fn state(start_offset: i64, runs: &str) -> StoredState {
    StoredState {
        start_offset: Offset::new(start_offset),
        runs: runs.to_owned(),
    }
}

fn heartbeat(member: &str, member_epoch: i32) -> ShareHeartbeat {
    ShareHeartbeat {
        member_id: MemberId::new(member),
        member_epoch,
        rack_id: None,
        subscribed_topic_names: (member_epoch == 0).then(|| vec!["orders".to_owned()]),
        client_id: "test".to_owned(),
        client_host: "127.0.0.1".to_owned(),
    }
}

impl Fixture {
    /// Member `a` has joined.
    fn with_share_group() -> Self {
        let mut fixture = Self::new();
        fixture.share_heartbeat("a", 0).unwrap();
        fixture
    }

    fn share(&mut self, command: ShareCommand) -> Result<ShareResponse, ErrorCode> {
        match self.ask(GROUP, Command::Share(command)) {
            Ok(Response::Share(response)) => Ok(response),
            other => Err(other.unwrap_err().code()),
        }
    }

    /// Returns the member's epoch, and its partitions if they were sent.
    fn share_heartbeat(
        &mut self,
        member: &str,
        epoch: i32,
    ) -> Result<(i32, Option<Vec<i32>>), ErrorCode> {
        let response = self.share(ShareCommand::Heartbeat(heartbeat(member, epoch)))?;
        let ShareResponse::Heartbeat(reply) = response else {
            panic!("{response:?}")
        };
        let assigned =
            (reply.assignment).map(|all| all.iter().map(|it| it.partition.get()).collect());
        Ok((reply.member_epoch, assigned))
    }

    fn share_partition(&self) -> TopicPartition {
        TopicPartition {
            topic_id: self.topics.get("orders").unwrap().id,
            partition: partition(0),
        }
    }

    /// Loads with the initial offset 100. Returns the state, and the epoch of its write.
    fn load_state(
        &mut self,
        epoch: i32,
        token: u64,
    ) -> Result<(StoredState, Option<i32>), ErrorCode> {
        let response = self.share(ShareCommand::Load(LoadState {
            partition: self.share_partition(),
            leader_epoch: LeaderEpoch::new(epoch),
            token,
            initial_offset: Some(Offset::new(100)),
        }))?;
        let ShareResponse::Loaded(loaded) = response else {
            panic!("{response:?}")
        };
        Ok((loaded.state, loaded.written_in.map(LeaderEpoch::get)))
    }

    fn write_state(
        &mut self,
        token: u64,
        sequence: u64,
        state: StoredState,
    ) -> Result<(), ErrorCode> {
        let partition = self.share_partition();
        let write = WriteState {
            partition,
            token,
            sequence,
            state,
            epochs: EpochHistory::default(),
        };
        self.share(ShareCommand::Write(write)).map(drop)
    }

    /// A reset in leader epoch 0.
    fn reset_command(&self, start_offset: i64) -> ShareCommand {
        ShareCommand::AlterOffsets(vec![NewStartOffset {
            partition: self.share_partition(),
            offset: Offset::new(start_offset),
            leader_epoch: Some(LeaderEpoch::new(0)),
        }])
    }

    fn reset_state(&mut self, start_offset: i64) -> Result<(), ErrorCode> {
        self.share(self.reset_command(start_offset)).map(drop)
    }

    /// Moves the coordinator to a broker whose default is `share.auto.offset.reset=earliest`.
    fn set_earliest(&mut self) {
        Arc::make_mut(&mut self.config.share)
            .defaults
            .auto_offset_reset = ShareOffsetReset::Earliest;
        self.move_coordinator();
    }

    fn state_bytes(&self) -> usize {
        self.coordinator.budget.used.get().share_state
    }

    fn resize_topic(&mut self, partitions: i32) {
        let topic = Topic {
            partitions,
            ..*self.topics.get("orders").unwrap()
        };
        self.topics = Topics::new(self.topics.version() + 1, [("orders".into(), topic)]);
    }

    fn last_record(&self) -> GroupRecord {
        let (key, value) = self.log.last().unwrap();
        match GroupRecord::decode(key, value.as_deref()).unwrap() {
            DecodedGroupRecord::Record(record) => record,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn every_member_and_every_partition_is_assigned() {
    let mut fixture = Fixture::with_share_group();
    assert_eq!(fixture.share_heartbeat("a", 1), Ok((1, None)));
    assert_eq!(fixture.share_heartbeat("b", 0), Ok((2, Some(vec![1]))));
    // The first two responses are lost.
    for _ in 0..3 {
        assert_eq!(fixture.share_heartbeat("a", 1), Ok((2, Some(vec![0, 2]))));
    }
    assert_eq!(fixture.share_heartbeat("a", 2), Ok((2, None)));
    assert_eq!(fixture.share_heartbeat("a", 1), Err(FencedMemberEpoch));
    assert_eq!(fixture.share_heartbeat("c", 0), Ok((3, Some(vec![2]))));
    assert_eq!(fixture.share_heartbeat("d", 0), Ok((4, Some(vec![0]))));

    fixture.advance_clock(SESSION / 2);
    assert_eq!(fixture.share_heartbeat("a", 2), Ok((4, Some(vec![0]))));
    fixture.advance_clock(SESSION / 2);
    assert_eq!(fixture.share_heartbeat("b", 2), Err(UnknownMemberId));
    assert_eq!(
        fixture.share_heartbeat("a", 4),
        Ok((5, Some(vec![0, 1, 2])))
    );
    fixture.delete_topic("orders", false);
    assert_eq!(fixture.share_heartbeat("a", 5), Ok((6, Some(vec![]))));
    assert_eq!(fixture.log.len(), 1);
}

#[test]
fn a_member_keeps_a_partition_until_its_next_owner_has_it() {
    let mut fixture = Fixture::new();
    // Member `a` moves the others' ranks. A member may always join again.
    for (member, partitions) in [
        ("b", &[0, 1, 2][..]),
        ("c", &[1]),
        ("b", &[0, 2]),
        ("a", &[0]),
        ("b", &[1, 2]),
        ("b", &[1, 2]),
        ("c", &[2]),
        ("b", &[1]),
    ] {
        let (_, assigned) = fixture.share_heartbeat(member, 0).unwrap();
        assert_eq!(assigned.unwrap(), partitions, "{member}");
    }
}

#[test]
fn a_refused_command_creates_no_group_and_no_member() {
    let mut fixture = Fixture::with(CoordinatorConfig {
        share_max_size: 1,
        ..CoordinatorConfig::default()
    });
    assert_eq!(fixture.share_heartbeat("", 0), Err(InvalidRequest));
    assert_eq!(fixture.share_heartbeat("a", 1), Err(GroupIdNotFound));
    assert_eq!(fixture.load_state(0, 1), Err(GroupIdNotFound));
    assert_eq!(
        fixture.share(ShareCommand::AlterOffsets(Vec::new())),
        Err(GroupIdNotFound)
    );
    for names in [vec![], vec!["t".repeat(30_000); 200]] {
        let mut joining = heartbeat("a", 0);
        joining.subscribed_topic_names = Some(names);
        assert_eq!(
            fixture.share(ShareCommand::Heartbeat(joining)),
            Err(InvalidRequest)
        );
    }
    assert!(fixture.names().is_empty() && fixture.log.is_empty());
    fixture.share_heartbeat("a", 0).unwrap();
    assert_eq!(fixture.share_heartbeat("b", 0), Err(GroupMaxSizeReached));
    fixture.share_heartbeat("a", 0).unwrap();
}

#[test]
fn a_group_keeps_its_kind_until_it_is_deleted() {
    let mut fixture = Fixture::new();
    fixture.reset_state(5).unwrap();
    fixture.move_coordinator();
    fixture.advance_clock(2 * fixture.config.offsets_retention);
    assert_eq!(fixture.coordinator.list()[0].kind, GroupKind::Share);
    assert!(fixture.committed(GROUP).is_empty());
    let committing = Command::CommitOffsets {
        by: MemberIdentity::default(),
        commits: vec![commit("orders", 0, 1)],
    };
    for command in [
        committing.clone(),
        Command::DeleteOffsets {
            topics: vec![("orders".to_owned(), vec![partition(0)])],
        },
        Command::Heartbeat(join("a", &["orders"])),
        Command::Describe,
    ] {
        assert_eq!(
            fixture.ask(GROUP, command).unwrap_err().code(),
            GroupIdNotFound
        );
    }
    assert_eq!(fixture.load_state(0, 1), Ok((state(5, ""), Some(0))));

    fixture.ask(GROUP, Command::Delete).unwrap();
    fixture.move_coordinator();
    assert!(fixture.names().is_empty());
    fixture.ask(GROUP, committing).unwrap();
    assert_eq!(fixture.share_heartbeat("a", 0), Err(GroupIdNotFound));
    assert_eq!(fixture.reset_state(5), Err(GroupIdNotFound));
}

#[test]
fn neither_a_former_leader_nor_a_late_write_overwrites_state() {
    let mut fixture = Fixture::with_share_group();
    assert_eq!(fixture.load_state(7, 1), Ok((state(100, ""), Some(7))));
    fixture.write_state(1, 2, state(120, "b.")).unwrap();
    fixture.move_coordinator();
    fixture.write_state(1, 2, state(120, "b.")).unwrap();
    fixture.load_state(7, 1).unwrap();
    for sequence in [1, 2] {
        let late = fixture.write_state(1, sequence, state(110, "b."));
        assert_eq!(late, Err(FencedStateEpoch));
    }
    for token in [2, 3] {
        assert_eq!(
            fixture.load_state(8, token),
            Ok((state(120, "b."), Some(7)))
        );
    }
    assert_eq!(fixture.load_state(7, 4), Err(FencedLeaderEpoch));
    assert_eq!(
        fixture.write_state(1, 3, state(130, "")),
        Err(FencedStateEpoch)
    );
    fixture.write_state(3, 1, state(140, "")).unwrap();
    assert_eq!(fixture.load_state(9, 5), Ok((state(140, ""), Some(8))));
}

#[test]
fn the_epochs_of_the_last_write_outlive_later_loads() {
    let mut fixture = Fixture::with_share_group();
    let (partition, epochs) = (
        fixture.share_partition(),
        EpochHistory("7:60;5:0".to_owned()),
    );
    fixture.load_state(7, 1).unwrap();
    let write = WriteState {
        partition,
        token: 1,
        sequence: 1,
        state: state(110, ""),
        epochs: epochs.clone(),
    };
    fixture.share(ShareCommand::Write(write)).unwrap();
    fixture.load_state(8, 2).unwrap();
    fixture.move_coordinator();
    let load = LoadState {
        partition,
        leader_epoch: LeaderEpoch::new(9),
        token: 3,
        initial_offset: None,
    };
    let response = fixture.share(ShareCommand::Load(load));
    assert!(matches!(response, Ok(ShareResponse::Loaded(it)) if it.epochs == epochs));
}

#[test]
fn a_load_without_an_initial_offset_creates_no_state() {
    let mut fixture = Fixture::with_share_group();
    let load = ShareCommand::Load(LoadState {
        partition: fixture.share_partition(),
        leader_epoch: LeaderEpoch::new(0),
        token: 1,
        initial_offset: None,
    });
    assert_eq!(
        fixture.share(load.clone()),
        Ok(ShareResponse::NeedsInitialOffset)
    );
    fixture.load_state(0, 2).unwrap();
    assert!(matches!(fixture.share(load), Ok(ShareResponse::Loaded(_))));
}

#[test]
fn only_a_partition_that_was_added_to_a_known_topic_starts_at_its_first_record() {
    let mut fixture = Fixture::new();
    fixture.reset_state(5).unwrap();
    let grown = Topic {
        partitions: 5,
        ..*fixture.topics.get("orders").unwrap()
    };
    fixture.topics = Topics::new(2, [("orders".into(), grown)]);
    fixture.reset_state(6).unwrap();
    let backup = fixture.coordinator.committed_page(&fixture.topics, None, 1);
    let starts = backup[0].offsets.iter().map(|it| (it.1.get(), it.2.offset));
    assert_eq!(Vec::from_iter(starts), [(0, 6), (3, 0), (4, 0)]);
    for (index, start_offset) in [(4, 0), (2, 100), (3, 0)] {
        fixture.move_coordinator();
        let leader_epoch = LeaderEpoch::new(0);
        let response = fixture.share(ShareCommand::Load(LoadState {
            partition: TopicPartition {
                topic_id: grown.id,
                partition: partition(index),
            },
            leader_epoch,
            token: 1,
            initial_offset: Some(Offset::new(100)),
        }));
        let expected = LoadedState {
            state: state(start_offset, ""),
            written_in: Some(leader_epoch),
            epochs: EpochHistory::default(),
            is_memory_low: false,
        };
        assert_eq!(response, Ok(ShareResponse::Loaded(expected)));
    }
}

#[test]
fn resets_and_deletions_need_an_empty_group_and_fence_the_leader() {
    let topic = "orders".to_owned();
    for command in [
        Command::Share(Fixture::new().reset_command(100)),
        Command::Share(ShareCommand::DeleteOffsets { topic }),
        Command::Delete,
    ] {
        let ask =
            |fixture: &mut Fixture| fixture.ask(GROUP, command.clone()).map_err(|it| it.code());
        let mut fixture = Fixture::with_share_group();
        fixture.load_state(0, 1).unwrap();
        fixture.write_state(1, 1, state(120, "b.")).unwrap();
        assert_eq!(ask(&mut fixture), Err(NonEmptyGroup));
        fixture.move_coordinator();
        assert_eq!(fixture.share_heartbeat("a", 1), Err(UnknownMemberId));
        assert_eq!(ask(&mut fixture), Err(CoordinatorLoadInProgress));
        fixture.advance_clock(Duration::from_secs(10));
        fixture.share_heartbeat("a", 0).unwrap();
        assert_eq!(fixture.share_heartbeat("a", -1), Ok((-1, None)));
        ask(&mut fixture).unwrap();
        fixture.share_heartbeat("a", 0).unwrap();
        assert_eq!(
            fixture.write_state(1, 2, state(130, "")),
            Err(FencedStateEpoch)
        );
        assert_eq!(fixture.load_state(0, 2).unwrap().0, state(100, ""));
    }
}

#[test]
fn a_topic_that_is_recreated_during_a_failover_inherits_no_state() {
    let mut fixture = Fixture::with_share_group();
    fixture.load_state(7, 1).unwrap();
    fixture.write_state(1, 1, state(120, "b.")).unwrap();
    fixture.delete_topic("orders", true);
    fixture.move_coordinator();
    assert_eq!(fixture.load_state(0, 2), Ok((state(0, ""), Some(0))));
    fixture.delete_topic("orders", false);
    // With `latest`, the group would keep the topic's name.
    fixture.set_earliest();
    fixture.advance_clock(Duration::ZERO);
    assert!(matches!(
        fixture.last_record(),
        GroupRecord::OffsetCommit { value: None, .. }
    ));
}

#[test]
fn metrics_get_the_lag_and_a_backup_gets_the_start_offset() {
    let mut fixture = Fixture::with_share_group();
    fixture.load_state(7, 1).unwrap();
    fixture.write_state(1, 1, state(120, "b.9")).unwrap();
    let (coordinator, topics) = (&fixture.coordinator, &fixture.topics);
    let (_, offsets) = &coordinator.all_share_offsets(topics, 1).groups[0];
    assert_eq!(offsets[0].lag(Offset::new(150)), Some(21));
    assert_eq!(coordinator.all_share_offsets(topics, 0).left_out, 1);
    assert_eq!(
        coordinator.all_committed(topics, 1),
        AllCommitted::default()
    );
    let group = &coordinator.committed_page(topics, None, 1)[0];
    let (_, _, start) = &group.offsets[0];
    assert_eq!(
        (group.is_share_group, start.offset, &*start.metadata),
        (true, 120, "")
    );
}

#[test]
fn unreadable_state_fails_its_partition_until_a_reset() {
    for metadata in ["", "2,3", "1,3,0,1,1", "1,3,-1,1,1,a", "1,3,0,1,1,?"] {
        let mut fixture = Fixture::new();
        fixture.reset_state(5).unwrap();
        let mut record = fixture.last_record();
        if let GroupRecord::OffsetCommit { value, .. } = &mut record {
            value.as_mut().unwrap().metadata = metadata.to_owned();
        }
        fixture.coordinator.apply(&record);
        assert_eq!(fixture.load_state(0, 2), Err(UnknownServerError));
        fixture.reset_state(5).unwrap();
        fixture.load_state(0, 3).unwrap();
    }
}

#[test]
fn the_records_are_as_in_their_fixture() {
    const TOKEN: u64 = 0x9f02_c4e1_a07b_33d5;
    let mut fixture = Fixture::with_share_group();
    fixture.load_state(8, TOKEN).unwrap();
    fixture
        .write_state(TOKEN, 42, state(1200, "b3.120a"))
        .unwrap();
    let lines = [&fixture.log[0], &fixture.log[2]]
        .map(|(key, value)| format!("{key:x} {:x}\n", value.as_ref().unwrap()));
    let expected = include_str!("../../../../../../fixtures/share_group_records_v1.hex");
    assert_eq!(lines.concat(), expected);

    let of_kafka = [0, 0, 0, 0, 0, 3, 1, 2, 3, 4, 5, 6, 7, 8, 0];
    assert_eq!(
        ShareGroupRecord::decode(&fixture.log[0].0, Some(&of_kafka)),
        Ok(None)
    );
}
