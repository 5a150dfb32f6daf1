//! Tiered storage: which settings are accepted, and what is recorded of the store.

use corelog_config::REMOTE_STORAGE;
use corelog_metadata::command::{RangeChange, RemoteLogStep, RemoteProposal, RestoredTopic};
use corelog_metadata::{LogId, RemoteRange, STORE_LEASE_LEVEL, StoreLease};
use corelog_protocol::{Offset, PartitionIndex};

use super::fixture::{Fixture, id};
use super::*;
use crate::decide::brokers::RegistrationError;

pub(super) const NOW_MS: i64 = 1_000;
const LOG: LogId = LogId::new(7);
const STALE: Result<(i64, i64), ErrorCode> = Err(ErrorCode::InvalidUpdateVersion);

fn begin(start: i64) -> RangeChange {
    RangeChange::Begin {
        start: Offset::new(start),
        last_epoch: None,
    }
}

fn extend(old_end: i64, new_end: i64) -> RangeChange {
    RangeChange::Extend {
        old_end: Offset::new(old_end),
        new_end: Offset::new(new_end),
        last_epoch: LeaderEpoch::ZERO,
    }
}

fn advance(start: i64) -> RangeChange {
    RangeChange::AdvanceStart {
        start: Offset::new(start),
        last_epoch: None,
    }
}

impl Fixture {
    fn ready_for_tiering() -> Self {
        Self::on(&[1, 2, 3], &[]).at_level(TIERING_LEVEL)
    }

    /// `t` has the log `LOG`.
    fn tiered() -> Self {
        let mut fixture = Self::ready_for_tiering();
        fixture.set(REMOTE_STORAGE, Some("true"));
        fixture.step(fixture.log_created(LOG));
        fixture
    }

    fn log_created(&self, log_id: LogId) -> RemoteLogStep {
        RemoteLogStep::Created {
            topic_id: self.seen().topic_id,
            topic: "t".to_owned(),
            log_id,
        }
    }

    fn step(&mut self, step: RemoteLogStep) {
        self.run(&Command::RecordRemoteLogs { steps: vec![step] });
    }

    fn remote_proposal(&self, change: RangeChange) -> RemoteProposal {
        let seen = self.seen();
        RemoteProposal {
            topic_id: seen.topic_id,
            partition: seen.partition,
            log_id: LOG,
            leader_epoch: seen.leader_epoch,
            change,
        }
    }

    /// The start and end after the last proposal.
    fn send(&mut self, broker: i32, proposals: &[RemoteProposal]) -> Result<(i64, i64), ErrorCode> {
        let (broker, proposals) = (id(broker), proposals.to_vec());
        match self.run(&Command::ChangeRemoteRanges { broker, proposals }) {
            Outcome::ChangeRemoteRanges(mut all) => {
                all.pop().unwrap().map(|it| (it.start.get(), it.end.get()))
            }
            other => panic!("{other:?}"),
        }
    }

    fn change(&mut self, changes: &[RangeChange]) -> Result<(i64, i64), ErrorCode> {
        let proposals = Vec::from_iter(changes.iter().map(|it| self.remote_proposal(*it)));
        self.send(self.partition().leader.unwrap().get(), &proposals)
    }

    fn recorded(&self) -> Option<(i64, i64)> {
        let range = self
            .image
            .remote
            .range(self.seen().topic_id, PartitionIndex::ZERO)?;
        Some((range.start.get(), range.end.get()))
    }

    fn dropped(&self) -> Vec<(LogId, i64, Option<i64>)> {
        let dropped = self.image.remote.dropped();
        dropped
            .map(|it| (it.log_id, it.dropped_at_ms, it.emptied_at_ms))
            .collect()
    }

    /// Asserts that setting `name` of `t` is INVALID_CONFIG, with a message that has `remedy`.
    fn refuses(&self, rules: &ControllerConfig, name: &str, value: Option<&str>, remedy: &str) {
        let changes = config_changes(&[(name, value)]);
        let topics = vec![AlterTopic {
            name: "t".to_owned(),
            changes,
        }];
        let command = Command::AlterTopicConfigs {
            topics,
            validate_only: false,
        };
        let decision = decide_under(rules, &self.image, &command);
        assert_eq!(decision.records, []);
        let Outcome::AlterTopicConfigs(mut results) = decision.outcome else {
            panic!()
        };
        let error = results.remove(0).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidConfig);
        assert!(error.message.contains(remedy), "{error}");
    }

    fn restore(&mut self, topic: RestoredTopic) -> Result<TopicId, ErrorCode> {
        match self.run(&Command::RestoreTopic {
            topic,
            validate_only: false,
        }) {
            Outcome::RestoreTopic(outcome) => outcome.map_err(|it| it.code),
            other => panic!("{other:?}"),
        }
    }
}

fn without_store() -> ControllerConfig {
    ControllerConfig {
        names_store: false,
        ..rules()
    }
}

#[test]
fn tiering_needs_the_level_a_store_and_a_topic_that_is_neither_compacted_nor_internal() {
    let on = Some("true");
    Fixture::on(&[1], &[]).refuses(&rules(), REMOTE_STORAGE, on, "--finalize");
    let mut fixture = Fixture::ready_for_tiering();
    fixture.refuses(
        &without_store(),
        REMOTE_STORAGE,
        on,
        "remote.log.storage.url",
    );
    fixture.set("cleanup.policy", Some("compact"));
    fixture.refuses(&rules(), REMOTE_STORAGE, on, "cleanup.policy");
    let configs = vec![(REMOTE_STORAGE.to_owned(), "true".to_owned())];
    let error = fixture
        .create(NewTopic {
            configs,
            ..topic(OFFSETS_TOPIC)
        })
        .unwrap_err();
    assert_eq!(error.code, ErrorCode::InvalidConfig);
}

#[test]
fn a_tiered_topic_refuses_conflicts_from_its_own_settings_and_from_defaults() {
    let mut fixture = Fixture::tiered();
    fixture.refuses(&rules(), "cleanup.policy", Some("compact"), "compacted");
    fixture.refuses(&rules(), "local.retention.ms", Some("-1"), "retention.ms");
    fixture.refuses(
        &rules(),
        REMOTE_STORAGE,
        None,
        "remote.log.delete.on.disable",
    );
    fixture.set("local.retention.ms", Some("1000"));
    fixture.refuses(&rules(), "remote.log.copy.disable", Some("true"), "-2");
    for owner in [SettingsOwner::AllBrokers, SettingsOwner::Broker(id(2))] {
        for (name, value) in [
            ("log.cleanup.policy", "compact"),
            ("log.retention.ms", "999"),
        ] {
            let error = fixture.set_for(owner.clone(), name, value).unwrap_err();
            assert_eq!(error.code, ErrorCode::InvalidConfig);
            assert!(error.message.contains("topic `t`"), "{error}");
        }
    }
    fixture.set("cleanup.policy", Some("delete"));
    fixture
        .set_for(SettingsOwner::AllBrokers, "log.cleanup.policy", "compact")
        .unwrap();
}

#[test]
fn a_second_broker_joins_tiered_topics_only_with_a_common_store() {
    let mut fixture = Fixture::of(1).at_level(TIERING_LEVEL);
    assert_eq!(
        tiering::check_joining(&without_store(), &fixture.image, id(2)),
        Ok(())
    );
    let configs = vec![(REMOTE_STORAGE.to_owned(), "true".to_owned())];
    fixture
        .create(NewTopic {
            configs,
            ..topic("t")
        })
        .unwrap();
    let joins = |rules, broker| tiering::check_joining(&rules, &fixture.image, id(broker));
    assert_eq!(
        joins(without_store(), 2),
        Err(RegistrationError::StoreNotShared)
    );
    assert_eq!(
        (joins(without_store(), 1), joins(rules(), 2)),
        (Ok(()), Ok(()))
    );
}

#[test]
fn an_end_follows_only_the_recorded_one_and_a_retry_writes_nothing() {
    let mut fixture = Fixture::tiered();
    assert_eq!(fixture.change(&[extend(5, 9)]), STALE);
    assert_eq!(fixture.change(&[begin(5), extend(5, 9)]), Ok((5, 9)));
    let offset = fixture.image.offset;
    assert_eq!(fixture.change(&[begin(5), extend(5, 9)]), Ok((5, 9)));
    for change in [begin(6), extend(5, 12), extend(10, 12), extend(5, 7)] {
        assert_eq!(fixture.change(&[change]), STALE);
    }
    assert_eq!(
        fixture.change(&[extend(9, 8)]),
        Err(ErrorCode::InvalidRequest)
    );
    assert_eq!(
        (fixture.image.offset, fixture.recorded()),
        (offset, Some((5, 9)))
    );
}

#[test]
fn a_start_only_rises_and_takes_the_end_along() {
    let mut fixture = Fixture::tiered();
    assert_eq!(fixture.change(&[advance(3)]), STALE);
    assert_eq!(
        fixture.change(&[begin(0), extend(0, 9), advance(4), advance(2)]),
        Ok((4, 9))
    );
    assert_eq!(fixture.change(&[advance(20)]), Ok((20, 20)));
    assert_eq!(fixture.change(&[extend(9, 30)]), STALE);
    // As after a quorum recovery, where the objects that are left reach from 20 to 50.
    assert_eq!(fixture.change(&[extend(20, 50)]), Ok((20, 50)));
}

/// A leader proposes an end after another was elected.
fn deposed_leader_proposes() -> Result<(i64, i64), ErrorCode> {
    let mut fixture = Fixture::tiered();
    fixture.change(&[begin(0)]).unwrap();
    let late = fixture.remote_proposal(extend(0, 9));
    fixture.fence(1);
    fixture.send(1, &[late])
}

#[test]
fn only_the_leader_of_this_epoch_and_log_changes_a_range() {
    assert_eq!(deposed_leader_proposes(), Err(ErrorCode::FencedLeaderEpoch));
    let mut fixture = Fixture::tiered();
    let proposal = fixture.remote_proposal(begin(0));
    assert_eq!(
        fixture.send(2, &[proposal]),
        Err(ErrorCode::NotLeaderOrFollower)
    );
    let other_log = RemoteProposal {
        log_id: LogId::new(8),
        ..proposal
    };
    assert_eq!(
        fixture.send(1, &[other_log]),
        Err(ErrorCode::InconsistentTopicId)
    );
    assert_eq!(fixture.recorded(), None);
}

#[test]
#[cfg(debug_assertions)]
fn the_canary_of_an_unchecked_epoch_is_caught() {
    use crate::canary::Canary;

    let outcome = Canary::RemoteEpochUnchecked.planted(deposed_leader_proposes);
    assert_eq!(outcome, Ok((0, 9)));
}

#[test]
fn switching_off_drops_the_log_and_switching_on_awaits_a_new_one() {
    let mut fixture = Fixture::tiered();
    fixture.change(&[begin(0), extend(0, 9)]).unwrap();
    fixture.set("remote.log.delete.on.disable", Some("true"));
    assert_eq!(fixture.recorded(), Some((0, 9)));
    fixture.set(REMOTE_STORAGE, Some("false"));
    assert_eq!(
        (fixture.recorded(), fixture.dropped()),
        (None, vec![(LOG, NOW_MS, None)])
    );
    fixture.set(REMOTE_STORAGE, Some("true"));
    fixture.step(fixture.log_created(LOG));
    assert_eq!(fixture.image.topics_awaiting_log_id().count(), 1);
    fixture.step(fixture.log_created(LogId::new(8)));
    assert_eq!(fixture.image.topics_awaiting_log_id().count(), 0);
    assert_eq!(
        fixture.change(&[begin(0)]),
        Err(ErrorCode::InconsistentTopicId)
    );
}

#[test]
fn a_deleted_topics_log_is_dropped_emptied_and_forgotten() {
    let mut fixture = Fixture::tiered();
    fixture.step(RemoteLogStep::Forget(LOG));
    let topics = vec![TopicSelector::Name("t".to_owned())];
    fixture.run(&Command::DeleteTopics { topics });
    assert_eq!(fixture.image.remote.logs().len(), 0);
    fixture.step(RemoteLogStep::Emptied(LOG));
    assert_eq!(fixture.dropped(), [(LOG, NOW_MS, Some(NOW_MS))]);
    fixture.step(RemoteLogStep::Forget(LOG));
    assert_eq!(fixture.dropped(), []);
}

#[test]
fn a_log_id_that_comes_too_late_is_dropped_and_a_repeated_one_is_not() {
    let mut fixture = Fixture::tiered();
    fixture.step(fixture.log_created(LOG));
    fixture.step(fixture.log_created(LogId::new(8)));
    assert_eq!(
        fixture.image.remote.log_id(fixture.seen().topic_id),
        Some(LOG)
    );
    assert_eq!(fixture.dropped(), [(LogId::new(8), NOW_MS, None)]);
}

#[test]
fn an_added_partition_begins_in_its_topics_log() {
    let mut fixture = Fixture::tiered();
    let assignment = Some(vec![vec![id(1), id(2), id(3)]]);
    let topics = vec![MorePartitions {
        name: "t".to_owned(),
        count: 2,
        assignment,
    }];
    let proposal = RemoteProposal {
        partition: PartitionIndex::new(1),
        ..fixture.remote_proposal(begin(0))
    };
    assert_eq!(
        fixture.send(1, &[proposal]),
        Err(ErrorCode::UnknownTopicOrPartition)
    );
    fixture.run(&Command::CreatePartitions {
        topics,
        validate_only: false,
    });
    assert_eq!(fixture.send(1, &[proposal]), Ok((0, 0)));
}

#[test]
fn a_restored_topic_has_its_log_its_ranges_and_a_higher_epoch() {
    let mut fixture = Fixture::tiered();
    let range = RemoteRange {
        start: Offset::new(4),
        end: Offset::new(9),
        last_epoch: Some(LeaderEpoch::new(5)),
    };
    let (second, backwards) = (
        PartitionIndex::new(1),
        RemoteRange {
            start: Offset::new(10),
            ..range
        },
    );
    let good = RestoredTopic {
        topic: topic("r"),
        log_id: LogId::new(8),
        leader_epoch: LeaderEpoch::new(6),
        ranges: vec![(second, range)],
    };
    for bad in [
        RestoredTopic {
            log_id: LOG,
            ..good.clone()
        },
        RestoredTopic {
            leader_epoch: LeaderEpoch::new(5),
            ..good.clone()
        },
        RestoredTopic {
            leader_epoch: LeaderEpoch::new(i32::MAX),
            ..good.clone()
        },
        RestoredTopic {
            ranges: vec![(PartitionIndex::new(3), range)],
            ..good.clone()
        },
        RestoredTopic {
            ranges: vec![(second, range); 2],
            ..good.clone()
        },
        RestoredTopic {
            ranges: vec![(second, backwards)],
            ..good.clone()
        },
    ] {
        assert_eq!(fixture.restore(bad), Err(ErrorCode::InvalidRequest));
    }
    let id = fixture.restore(good.clone()).unwrap();
    assert_eq!(fixture.restore(good.clone()), Ok(id));
    let other = RestoredTopic {
        log_id: LogId::new(9),
        ..good.clone()
    };
    assert_eq!(fixture.restore(other), Err(ErrorCode::TopicAlreadyExists));
    let (topic, remote) = (fixture.image.topic("r").unwrap(), &fixture.image.remote);
    assert!(topic.config.remote_storage_enable);
    assert!(
        topic
            .partitions
            .iter()
            .all(|it| it.leader_epoch == good.leader_epoch)
    );
    assert_eq!(
        (remote.log_id(id), remote.range(id, second)),
        (Some(good.log_id), Some(range))
    );
}

#[test]
fn producer_ids_continue_at_random_once_a_cluster_has_a_store() {
    let first = |rules: ControllerConfig, fixture: Fixture, random: u8| {
        let (command, id) = (
            Command::AllocateProducerIds,
            TopicId::from_bytes([random; 16]),
        );
        match decide(
            &rules,
            &fixture.image,
            &PlacerInputs::default(),
            &[],
            &command,
            &mut || id,
        )
        .outcome
        {
            Outcome::AllocateProducerIds(Some(block)) => block.first.get(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(first(without_store(), Fixture::ready_for_tiering(), 1), 0);
    let named = first(rules(), Fixture::ready_for_tiering(), 1);
    let by_default = first(without_store(), Fixture::tiered(), 0xF0);
    let starts = ProducerIdBlock::RANDOM_STARTS;
    assert!(starts.contains(&named) && starts.contains(&by_default));
    assert_ne!(named, by_default);
}

#[test]
fn a_lease_needs_its_level_and_the_next_revision_and_a_takeover_raises_epochs_once() {
    let record = |fixture: &mut Fixture, revision, is_taking_over| {
        let mut lease = StoreLease::default();
        (lease.revision, lease.is_taking_over) = (revision, is_taking_over);
        lease.taken_over_epoch = Some(LeaderEpoch::new(40));
        fixture.run(&Command::RecordStoreLease(lease));
        (
            fixture.image.remote.lease().revision,
            fixture.seen().leader_epoch.get(),
        )
    };
    let (fixture, level) = (&mut Fixture::tiered(), STORE_LEASE_LEVEL);
    assert_eq!(record(fixture, 1, true), (0, 0));
    fixture.apply(&[MetadataRecord::FeatureLevelRaised { level }]);
    assert_eq!(record(fixture, 1, true), (1, 0));
    assert_eq!(record(fixture, 1, false), (1, 0));
    assert_eq!(record(fixture, 2, false), (2, 41));
    assert_eq!(record(fixture, 3, false), (3, 41));
}
