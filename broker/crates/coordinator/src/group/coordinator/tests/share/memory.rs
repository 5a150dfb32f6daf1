//! Share groups at the limits of their coordinator.

use super::*;

const LIMIT: usize = 64 << 10;

impl Fixture {
    /// Member `a` has joined, and partition 0 is loaded with token 1.
    fn with_little_memory() -> Self {
        let mut fixture = Self::with(CoordinatorConfig {
            share_memory_bytes: LIMIT,
            ..CoordinatorConfig::default()
        });
        fixture.share_heartbeat("a", 0).unwrap();
        fixture.load_state(0, 1).unwrap();
        fixture
    }

    /// Creates the groups `0`, `1` and so on, without members or offsets, until one is refused.
    fn fill_with_empty_groups(&mut self) -> CoordinatorError {
        let beat = |epoch| {
            Command::Share(ShareCommand::Heartbeat(ShareHeartbeat {
                subscribed_topic_names: Some(vec!["missing".to_owned()]),
                ..heartbeat("a", epoch)
            }))
        };
        let mut create = |id: &str| self.ask(id, beat(0)).and_then(|_| self.ask(id, beat(-1)));
        (0..100)
            .find_map(|id| create(&id.to_string()).err())
            .unwrap()
    }
}

#[test]
fn empty_groups_never_expire_and_count_against_both_limits() {
    let few_groups = Fixture::with(CoordinatorConfig {
        groups_max: 3,
        ..CoordinatorConfig::default()
    });
    for (mut fixture, setting) in [
        (few_groups, "group.coordinator.groups.max"),
        (Fixture::with_little_memory(), "shard.memory.bytes"),
    ] {
        let refusal = fixture.fill_with_empty_groups();
        assert!(refusal.to_string().contains(setting), "{refusal}");
        let (names, reset) = (fixture.names(), Command::Share(fixture.reset_command(0)));
        fixture.move_coordinator();
        fixture.advance_clock(2 * fixture.config.offsets_retention);
        assert_eq!(fixture.ask("new", reset.clone()), Err(refusal));
        assert_eq!(fixture.names(), names);
        fixture.ask("0", Command::Delete).unwrap();
        fixture.ask("1", Command::Delete).unwrap();
        fixture.ask("new", reset).unwrap();
    }
}

#[test]
fn no_write_load_or_reset_exceeds_the_limit() {
    let mut fixture = Fixture::with_little_memory();
    fixture.fill_with_empty_groups();
    let most = LIMIT - fixture.state_bytes() + 128;
    let mut write = |records| fixture.write_state(1, 1, state(100, &format!("a{records}")));
    assert_eq!(write(most + 1), Err(ErrorCode::KafkaStorageError));
    assert_eq!(write(most), Ok(()));
    fixture.share_heartbeat("a", -1).unwrap();
    fixture.resize_topic(4);
    // Partition 3 was added, and needs no initial offset.
    for (index, initial_offset) in [(1, Some(Offset::ZERO)), (3, None)] {
        let partition = TopicPartition {
            partition: partition(index),
            ..fixture.share_partition()
        };
        let load = LoadState {
            partition,
            leader_epoch: LeaderEpoch::new(0),
            token: 2,
            initial_offset,
        };
        let start = NewStartOffset {
            partition,
            offset: Offset::ZERO,
            leader_epoch: None,
        };
        for command in [
            ShareCommand::Load(load),
            ShareCommand::AlterOffsets(vec![start]),
        ] {
            assert_eq!(fixture.share(command), Err(GroupMaxSizeReached));
        }
    }
    assert_eq!(fixture.state_bytes(), LIMIT);
    fixture.move_coordinator();
    assert_eq!(fixture.state_bytes(), LIMIT);
    fixture.advance_clock(SESSION);
    fixture.reset_state(0).unwrap();
    assert_eq!(fixture.state_bytes(), LIMIT + 128 - most);
}

#[test]
fn a_group_that_is_replayed_beyond_the_limit_keeps_working() {
    let mut fixture = Fixture::with_little_memory();
    fixture.write_state(1, 1, state(100, "a20000")).unwrap();
    fixture.fill_with_empty_groups();
    fixture.config.share_memory_bytes /= 4;
    fixture.move_coordinator();
    fixture.share_heartbeat("a", 0).unwrap();
    fixture.load_state(0, 2).unwrap();
    for (sequence, runs) in (1..).zip([&*"b.".repeat(10_000), "", "a128"]) {
        fixture.write_state(2, sequence, state(100, runs)).unwrap();
    }
    fixture.write_state(2, 4, state(100, "a129")).unwrap_err();
}

#[test]
fn members_and_their_assignments_are_limited() {
    let mut fixture = Fixture::with_little_memory();
    let refusal = (0..100).find_map(|id| fixture.share_heartbeat(&id.to_string(), 0).err());
    assert_eq!(refusal, Some(GroupMaxSizeReached));
    fixture.resize_topic(3000);
    let (epoch, assigned) = fixture.share_heartbeat("a", 1).unwrap();
    assert!(assigned.unwrap().len() > 30);
    fixture.resize_topic(100_000);
    assert_eq!(
        fixture.share_heartbeat("a", epoch),
        Err(GroupMaxSizeReached)
    );
    assert_eq!(fixture.share_heartbeat("a", epoch), Err(UnknownMemberId));
    fixture.advance_clock(SESSION);
    assert_eq!(fixture.coordinator.budget.used.get().share_members, 0);
}

#[test]
fn a_member_is_refused_a_new_topic_whose_state_would_not_fit() {
    let mut fixture = Fixture::with_little_memory();
    let join = Command::Share(ShareCommand::Heartbeat(heartbeat("a", 0)));
    let (names, bytes) = (fixture.names(), fixture.state_bytes());
    fixture.resize_topic(111);
    let refusal = fixture.ask("new", join.clone()).unwrap_err();
    assert_eq!(refusal.code(), GroupMaxSizeReached);
    assert_eq!((fixture.names(), fixture.state_bytes()), (names, bytes));
    fixture.resize_topic(110);
    fixture.ask("new", join.clone()).unwrap();
    fixture.resize_topic(200);
    fixture.ask("new", join.clone()).unwrap_err();
    fixture.ask(GROUP, join).unwrap();
}
