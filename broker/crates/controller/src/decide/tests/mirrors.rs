//! Creating, growing, promoting and reversing mirrors.

use corelog_metadata::command::{MirrorReversal, NewMirror};
use corelog_metadata::{MirrorSource, REVERSAL_LEVEL};
use corelog_protocol::Offset;

use super::fixture::Fixture;
use super::*;

fn mirror(name: &str, cluster_id: &str, first_epoch: i32) -> NewMirror {
    NewMirror {
        topic: topic(name),
        source: MirrorSource {
            cluster_id: cluster_id.to_owned(),
            topic_id: TopicId::from_bytes([7; 16]),
        },
        first_epoch: LeaderEpoch::new(first_epoch),
    }
}

impl Fixture {
    fn for_mirrors() -> Self {
        Self::on(&[1], &[]).at_level(MIRROR_LEVEL)
    }

    fn change_mirror(&mut self, command: &Command) -> Result<TopicId, ErrorCode> {
        match self.run(command) {
            Outcome::Mirrors(mut results) => results.remove(0).map_err(|it| it.code),
            other => panic!("{other:?}"),
        }
    }

    fn create_mirror(&mut self, mirror: NewMirror) -> Result<TopicId, ErrorCode> {
        self.change_mirror(&Command::CreateMirrors {
            mirrors: vec![mirror],
            validate_only: false,
        })
    }

    fn promote(&mut self, name: &str) -> Result<TopicId, ErrorCode> {
        let topics = vec![TopicSelector::Name(name.to_owned()); 2];
        self.change_mirror(&Command::PromoteMirrors {
            topics,
            validate_only: false,
        })
    }

    /// Returns the leader epochs of `m`.
    fn grow_mirror(&mut self, count: i32) -> Vec<i32> {
        let topics = vec![MorePartitions {
            name: "m".to_owned(),
            count,
            assignment: None,
        }];
        self.run(&Command::CreatePartitions {
            topics,
            validate_only: false,
        });
        let partitions = self.image.topic("m").unwrap().partitions.iter();
        partitions.map(|it| it.leader_epoch.get()).collect()
    }
}

#[test]
fn all_partitions_begin_at_the_first_epoch_and_are_promoted_to_one_new_epoch() {
    let mut fixture = Fixture::for_mirrors();
    let id = fixture.create_mirror(mirror("m", "kafka", 100)).unwrap();
    assert!(ProducerIdBlock::RANDOM_STARTS.contains(&fixture.image.next_producer_id.get()));
    let mut larger = mirror("m", "kafka", 200);
    larger.topic.partitions = Some(4);
    assert_eq!(fixture.create_mirror(larger), Ok(id));
    assert_eq!(fixture.grow_mirror(5), [100; 4], "only a copier adds any");
    let epochs = vec![(Default::default(), LeaderEpoch::new(105))];
    fixture.apply(&[MetadataRecord::LeaderEpochsRaised { id, epochs }]);
    assert_eq!(fixture.promote("m"), Ok(id));
    assert_eq!(fixture.grow_mirror(5), [106; 5]);

    let offset = fixture.image.offset;
    assert_eq!(fixture.create_mirror(mirror("m", "kafka", 200)), Ok(id));
    assert_eq!(fixture.promote("m"), Ok(id));
    assert_eq!(fixture.image.offset, offset, "repeats change nothing");
}

#[test]
fn a_rejected_command_changes_nothing() {
    use ErrorCode::{InvalidRequest, TopicAlreadyExists, UnsupportedVersion};
    let below_level = Fixture::of(1).create_mirror(mirror("m", "kafka", 100));
    assert_eq!(below_level, Err(UnsupportedVersion));
    let mut fixture = Fixture::for_mirrors();
    fixture.create_mirror(mirror("m", "kafka", 100)).unwrap();
    let offset = fixture.image.offset;
    for (new, code) in [
        (mirror("t", "kafka", 100), TopicAlreadyExists),
        (mirror("m", "another", 100), TopicAlreadyExists),
        (mirror(OFFSETS_TOPIC, "kafka", 100), InvalidRequest),
        (mirror("new", "", 100), InvalidRequest),
        (mirror("new", "kafka", 1), InvalidRequest),
        (mirror("new", "kafka", i32::MAX), InvalidRequest),
    ] {
        assert_eq!(fixture.create_mirror(new), Err(code));
    }
    assert_eq!(fixture.promote("t"), Err(InvalidRequest));
    assert_eq!(fixture.image.offset, offset);
}

#[test]
fn a_topic_is_truncated_only_after_it_became_read_only_and_only_once() {
    use ErrorCode::{InvalidRequest, UnsupportedVersion};
    let mut fixture = Fixture::for_mirrors();
    let topic = fixture.image.topic("t").unwrap();
    let (id, source, count) = (
        topic.id,
        TopicId::from_bytes([7; 16]),
        topic.partitions.len(),
    );
    let step = |fixture: &mut Fixture, topic_id, first_epoch, ends: &[i64]| {
        let topics = vec![MirrorReversal {
            id,
            source: MirrorSource {
                cluster_id: "standby".to_owned(),
                topic_id,
            },
            first_epoch: LeaderEpoch::new(first_epoch),
            end_offsets: ends.iter().copied().map(Offset::new).collect(),
        }];
        fixture.change_mirror(&Command::ReverseMirrors {
            topics,
            validate_only: false,
        })
    };
    let ends = vec![70; count];
    assert_eq!(step(&mut fixture, id, 0, &[]), Err(UnsupportedVersion));
    fixture = fixture.at_level(REVERSAL_LEVEL);
    assert_eq!(step(&mut fixture, source, 100, &ends), Err(InvalidRequest));
    assert_eq!(step(&mut fixture, id, 0, &[]), Ok(id));
    assert_eq!(step(&mut fixture, id, 0, &[]), Ok(id));
    assert_eq!(
        step(&mut fixture, source, 100, &ends[1..]),
        Err(InvalidRequest)
    );
    assert_eq!(step(&mut fixture, source, 2, &ends), Err(InvalidRequest));
    assert_eq!(step(&mut fixture, source, 100, &ends), Ok(id));

    let offset = fixture.image.offset;
    assert_eq!(step(&mut fixture, source, 200, &vec![0; count]), Ok(id));
    assert_eq!(step(&mut fixture, id, 0, &[]), Err(InvalidRequest));
    assert_eq!(fixture.image.offset, offset, "late repeats change nothing");
    assert_eq!(fixture.promote("t"), Ok(id));
    let mirror = fixture.image.topic("t").unwrap().mirror.clone().unwrap();
    assert_eq!(mirror.reversed_ends, vec![Offset::new(70); count]);
}
