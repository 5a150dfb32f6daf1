//! What a subscription stores with `share.auto.offset.reset=latest`.

use super::*;

impl Fixture {
    /// Member `a` subscribes, while all partitions are offline in epoch 5. Returns whether the
    /// subscription may be confirmed.
    fn subscribe(&mut self, names: &[&str]) -> Result<bool, ErrorCode> {
        let response = self.share(ShareCommand::Heartbeat(ShareHeartbeat {
            subscribed_topic_names: Some(names.iter().map(|it| (*it).to_owned()).collect()),
            ..heartbeat("a", 0)
        }))?;
        let ShareResponse::Heartbeat(mut reply) = response else {
            panic!("{response:?}")
        };
        for it in &mut reply.unstarted.partitions {
            it.offline_in = Some(LeaderEpoch::new(5));
        }
        let response = self.share(ShareCommand::Start(MemberId::new("a"), reply.unstarted))?;
        Ok(response == ShareResponse::Started { is_complete: true })
    }

    /// Lets two scans for expired offsets pass, `by` apart. Returns the charge for the state.
    fn scan_twice(&mut self, by: Duration) -> usize {
        self.advance_clock(self.config.offsets_retention_check_interval);
        self.advance_clock(by);
        self.state_bytes()
    }

    fn backed_up_starts(&self) -> Vec<i64> {
        let backup = self.coordinator.committed_page(&self.topics, None, 1);
        backup[0].offsets.iter().map(|it| it.2.offset).collect()
    }
}

#[test]
fn a_missing_topic_and_an_offline_partition_are_stored_as_in_their_fixture() {
    let mut fixture = Fixture::new();
    fixture.resize_topic(1);
    let too_long = "t".repeat(40_000);
    for _ in 0..2 {
        assert_eq!(fixture.subscribe(&["orders", "later", &too_long]), Ok(true));
        fixture.move_coordinator();
    }
    fixture.advance_clock(fixture.config.offsets_retention_check_interval);
    let lines = fixture.log[1..].iter();
    let lines = lines.map(|(key, value)| format!("{key:x} {:x}\n", value.as_ref().unwrap()));
    let expected = include_str!("../../../../../../../fixtures/share_group_starts_v1.hex");
    assert_eq!(String::from_iter(lines), expected);
}

#[test]
fn an_offline_partition_awaits_its_offset_unless_the_group_no_longer_needs_it() {
    let mut fixture = Fixture::new();
    fixture.subscribe(&["orders"]).unwrap();
    assert_eq!(fixture.backed_up_starts(), [0, 0, 0]);
    let all = fixture.coordinator.all_share_offsets(&fixture.topics, 3);
    assert_eq!(all.groups[0].1[0].done, None, "the lag is unknown");
    assert_eq!(fixture.load_state(6, 1), Err(CoordinatorLoadInProgress));
    fixture.set_earliest();
    assert_eq!(fixture.load_state(6, 1), Ok((state(0, ""), None)));
}

#[test]
fn a_deleted_topics_name_is_kept_and_charged_until_a_new_topic_replaces_it() {
    let mut fixture = Fixture::new();
    fixture.reset_state(5).unwrap();
    let one_offset = fixture.state_bytes();
    fixture.subscribe(&["orders"]).unwrap();
    fixture.delete_topic("orders", false);
    fixture.advance_clock(Duration::ZERO);
    assert_eq!(fixture.state_bytes(), one_offset);
    assert!(fixture.backed_up_starts().is_empty());
    fixture.delete_topic("orders", true);
    fixture.move_coordinator();
    fixture.advance_clock(Duration::ZERO);
    assert_eq!(fixture.backed_up_starts(), [0, 0, 0]);
    assert_eq!(fixture.load_state(0, 1), Ok((state(0, ""), Some(0))));
    assert_eq!(fixture.state_bytes(), one_offset);
    fixture.move_coordinator();
    assert_eq!(fixture.backed_up_starts(), [0, 0, 0]);
}

#[test]
fn names_are_limited_and_deleted_with_the_group_or_its_setting() {
    let mut fixture = Fixture::with(CoordinatorConfig {
        share_memory_bytes: 64 << 10,
        ..CoordinatorConfig::default()
    });
    // The heartbeat itself is refused, so the member does not join.
    let too_many = fixture.share(ShareCommand::Heartbeat(ShareHeartbeat {
        subscribed_topic_names: Some((0..100).map(|it| it.to_string()).collect()),
        ..heartbeat("a", 0)
    }));
    assert_eq!(too_many, Err(GroupMaxSizeReached));
    let refusal = (0..100).find_map(|it| fixture.subscribe(&[&it.to_string()]).err());
    assert_eq!(refusal, Some(GroupMaxSizeReached));
    assert!(fixture.state_bytes() <= 64 << 10);
    fixture.share_heartbeat("a", -1).unwrap();
    fixture.ask(GROUP, Command::Delete).unwrap();
    fixture.move_coordinator();
    assert!(fixture.names().is_empty());

    fixture.share_heartbeat("a", 0).unwrap();
    let no_offsets = fixture.state_bytes();
    fixture.subscribe(&["later"]).unwrap();
    fixture.set_earliest();
    fixture.advance_clock(Duration::ZERO);
    fixture.subscribe(&["later"]).unwrap();
    assert_eq!(fixture.state_bytes(), no_offsets);
}

#[test]
fn names_expire_a_retention_after_their_last_subscriber_although_the_coordinator_moves() {
    let mut fixture = Fixture::with_share_group();
    let (no_offsets, retention) = (fixture.state_bytes(), fixture.config.offsets_retention);
    fixture.subscribe(&["orders", "later"]).unwrap();
    fixture.delete_topic("orders", false);
    let two_names = fixture.scan_twice(retention / 4 * 3);
    // No scan sees this subscriber.
    assert_eq!(fixture.subscribe(&["later"]), Ok(true));
    fixture.move_coordinator();
    let one_name = no_offsets.midpoint(two_names);
    assert_eq!(fixture.scan_twice(retention / 4 * 3), one_name);
    assert!(one_name > no_offsets);
    fixture.move_coordinator();
    assert_eq!(fixture.scan_twice(retention / 4), no_offsets);
    fixture.move_coordinator();
    assert_eq!(fixture.state_bytes(), no_offsets);
    assert_eq!(fixture.coordinator.list()[0].kind, GroupKind::Share);
}

#[test]
fn a_name_does_not_expire_while_it_has_a_subscriber_or_a_topic() {
    let mut fixture = Fixture::with(CoordinatorConfig {
        offsets_retention: Duration::from_secs(1),
        offsets_retention_check_interval: Duration::from_secs(1),
        ..CoordinatorConfig::default()
    });
    let retention = fixture.config.offsets_retention;
    fixture.delete_topic("orders", false);
    fixture.subscribe(&["orders"]).unwrap();
    let (one_name, records) = (fixture.state_bytes(), fixture.log.len());
    assert_eq!(fixture.scan_twice(2 * retention), one_name);
    assert_eq!(fixture.log.len(), records);
    fixture.share_heartbeat("a", -1).unwrap();
    fixture.advance_clock(retention);
    fixture.delete_topic("orders", true);
    fixture.scan_twice(2 * retention);
    assert_eq!(fixture.backed_up_starts(), [0, 0, 0]);
}

#[test]
fn names_that_fill_the_limit_can_be_subscribed_to_and_make_room_when_they_expire() {
    let mut fixture = Fixture::with(CoordinatorConfig {
        share_memory_bytes: 64 << 10,
        ..CoordinatorConfig::default()
    });
    (0..100).find_map(|it| fixture.subscribe(&[&it.to_string()]).err());
    fixture.scan_twice(Duration::ZERO);
    assert_eq!(fixture.subscribe(&["orders"]), Err(GroupMaxSizeReached));
    assert_eq!(fixture.subscribe(&["0"]), Ok(true));
    fixture.scan_twice(fixture.config.offsets_retention);
    assert_eq!(fixture.subscribe(&["orders"]), Ok(true));
}

#[test]
fn a_subscription_that_exceeds_a_batch_is_confirmed_once_all_of_it_is_stored() {
    let mut fixture = Fixture::new();
    fixture.resize_topic(30_000);
    assert_eq!(fixture.subscribe(&["orders"]), Ok(false));
    assert_eq!(fixture.subscribe(&["orders"]), Ok(true));
}
