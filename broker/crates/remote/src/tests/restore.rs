use std::collections::BTreeMap;
use std::ops::Range;

use corelog_protocol::{Offset, PartitionIndex, Timestamp, TopicId};

use super::{object, offsets};
use crate::*;

const FIRST: PartitionIndex = PartitionIndex::ZERO;

fn id(byte: u8) -> TopicId {
    TopicId::from_bytes([byte; 16])
}

fn settings<const N: usize>(pairs: [(&str, &str); N]) -> BTreeMap<String, String> {
    BTreeMap::from(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())))
}

fn topic(log_id: Option<u64>, recorded: Range<i64>) -> SnapshotTopic {
    SnapshotTopic {
        name: "orders".to_owned(),
        id: id(1),
        partitions: 2,
        replication_factor: 3,
        settings: settings([("leader.replication.throttled.replicas", "0:1")]),
        inherited: settings([("retention.ms", "5000")]),
        log_id: log_id.map(LogId),
        ranges: BTreeMap::from([(FIRST, offsets(recorded))]),
    }
}

fn snapshot(topics: Vec<SnapshotTopic>) -> ClusterSnapshot {
    ClusterSnapshot {
        cluster_id: "c".to_owned(),
        metadata_offset: 7,
        written_at_ms: 1000,
        topics,
        dropped_logs: vec![LogId(9)],
    }
}

/// `objects` are those of partition 0, each with its epoch.
fn log(
    number: u64,
    state: LogState,
    recorded: Option<Range<i64>>,
    objects: &[(Range<i64>, i32)],
) -> StoredLog {
    let objects = Vec::from_iter(
        objects
            .iter()
            .map(|(range, epoch)| object(range.clone(), *epoch, 100)),
    );
    StoredLog {
        prefix: ClusterPrefix::new("c").log("orders", LogId(number)),
        topic: "orders".to_owned(),
        topic_id: Some(id(1)),
        state,
        described: recorded.map(|it| topic(Some(number), it)),
        marked_starts: BTreeMap::new(),
        objects: BTreeMap::from_iter((!objects.is_empty()).then_some((FIRST, objects))),
    }
}

fn plan_with(
    newest: Option<SnapshotTopic>,
    log: StoredLog,
    options: &RestoreOptions,
    now: i64,
) -> TopicPlan {
    let catalog = Catalog {
        snapshot: Some(snapshot(Vec::from_iter(newest))),
        logs: vec![log],
    };
    TopicPlan::new(
        catalog.choose("orders", None).unwrap(),
        options,
        Timestamp::new(now),
    )
}

fn plan(recorded: Range<i64>, objects: &[(Range<i64>, i32)], after_gaps: bool) -> TopicPlan {
    let log = log(1, LogState::Current, Some(recorded), objects);
    let options = RestoreOptions {
        after_gaps,
        ..RestoreOptions::default()
    };
    plan_with(log.described.clone(), log, &options, 0)
}

fn groups_file(partition: i32, written_at_ms: i64, stored: &[(u8, i32, i64)]) -> GroupsFile {
    let offsets = stored
        .iter()
        .map(|&(topic, partition, offset)| StoredOffset {
            topic_id: id(topic),
            partition: PartitionIndex::new(partition),
            offset: Offset::new(offset),
            metadata: "m".to_owned(),
        });
    GroupsFile {
        cluster_id: "c".to_owned(),
        partition: PartitionIndex::new(partition),
        written_at_ms,
        groups: vec![StoredGroup {
            name: "billing".to_owned(),
            is_share_group: false,
            offsets: offsets.collect(),
        }],
    }
}

#[test]
fn the_files_are_as_in_their_fixtures_and_no_flipped_bit_passes() {
    let fixture = include_bytes!("../../../../fixtures/remote_cluster_v1.json");
    let snapshot = snapshot(vec![topic(Some(255), 5..20)]);
    assert_eq!(snapshot.encode(), &fixture[..]);
    assert_eq!(
        ClusterSnapshot::parse(fixture, &snapshot.key()).as_ref(),
        Ok(&snapshot)
    );
    assert!(matches!(
        ClusterSnapshot::parse(fixture, "c/other"),
        Err(FileError::Misplaced(_))
    ));
    for bit in 0..fixture.len() * 8 {
        let mut flipped = *fixture;
        flipped[bit / 8] ^= 1 << (bit % 8);
        ClusterSnapshot::parse(&flipped, &snapshot.key()).unwrap_err();
    }

    let fixture = include_bytes!("../../../../fixtures/remote_groups_v1.json");
    let file = groups_file(3, 1000, &[(1, 0, 12)]);
    assert_eq!(file.encode(), &fixture[..]);
    assert_eq!(GroupsFile::parse(fixture, "c/groups/3.json"), Ok(file));
}

#[test]
fn a_share_group_keeps_its_kind_in_the_file_and_when_its_topic_is_deleted() {
    let fixture = include_bytes!("../../../../fixtures/remote_share_groups_v1.json");
    let mut file = groups_file(3, 1000, &[(1, 0, 12)]);
    file.groups[0].is_share_group = true;
    file.groups[0].offsets[0].metadata.clear();
    assert_eq!(file.encode(), &fixture[..]);

    let mut later = groups_file(3, 1000, &[]);
    later.groups.clear();
    let earlier = GroupsFile::parse(fixture, "c/groups/3.json").unwrap();
    later.carry_over(earlier, &[id(1)].into());
    assert_eq!(later, file);
}

#[test]
fn the_oldest_snapshots_expire() {
    assert!(expired_snapshots(vec![3, 1], 0).is_empty());
    assert_eq!(
        expired_snapshots((0..SNAPSHOTS_KEPT as u64 + 5).rev().collect(), 3),
        [0, 1]
    );
}

#[test]
fn the_snapshot_gives_the_start_and_the_objects_that_count_give_the_end() {
    let listed = [(0..4, 1), (4..10, 1), (10..30, 1), (10..15, 4), (15..20, 4)];
    let plan = plan(5..10, &listed, false);
    assert_eq!(plan.partitions[0].offsets, offsets(5..20));
    let copied = Vec::from_iter(plan.objects().map(|(_, it)| it.name.offsets()));
    assert_eq!(copied, [4..10, 10..15, 15..20].map(offsets));
    assert_eq!((plan.leader_epoch.get(), plan.partition_count), (5, 2));
    assert_eq!(
        plan.settings,
        settings([("remote.storage.enable", "true"), ("retention.ms", "5000")])
    );
    assert_eq!(plan.warnings, []);
}

#[test]
fn every_offset_that_does_not_come_back_is_named() {
    let missing = |range| Warning::Missing(FIRST, offsets(range));
    let left_out = |range| Warning::LeftOut(FIRST, offsets(range));
    let holed = [(0..10, 1), (20..30, 1), (40..50, 1)];
    for (objects, after_gaps, restored, warnings) in [
        (
            &holed[..],
            false,
            0..10,
            vec![missing(10..20), left_out(20..50)],
        ),
        (
            &holed,
            true,
            20..30,
            vec![missing(10..20), left_out(0..10), left_out(40..50)],
        ),
        // Retention has gone on since the snapshot.
        (&holed[1..2], false, 20..30, vec![missing(0..20)]),
        (&[], false, 30..30, vec![missing(0..30)]),
    ] {
        let plan = plan(0..30, objects, after_gaps);
        assert_eq!(
            (&plan.partitions[0].offsets, plan.warnings),
            (&offsets(restored), warnings)
        );
    }
}

#[test]
fn no_retention_deletes_restored_records_without_a_warning() {
    let options = RestoreOptions::default();
    let known = log(1, LogState::Current, Some(0..5), &[(0..5, 0)]);
    assert_eq!(
        plan_with(None, known, &options, 9000).warnings,
        [Warning::Expired]
    );

    // Tiering was switched off and on after the snapshot, whose start is that of the earlier log.
    let mut newer = log(2, LogState::Unknown, None, &[(3..5, 0)]);
    newer
        .objects
        .insert(PartitionIndex::new(6), vec![object(0..1, 0, 100)]);
    let plan = plan_with(Some(topic(Some(1), 4..9)), newer.clone(), &options, 9000);
    assert_eq!(
        (&*plan.settings["retention.ms"], plan.replication_factor),
        ("-1", Some(3))
    );
    assert_eq!(
        (&plan.partitions[0].offsets, plan.partition_count),
        (&offsets(3..5), 7)
    );
    assert_eq!(plan.warnings, [Warning::RetentionLifted]);

    // The topic was deleted and created again, so the snapshot describes another.
    newer.topic_id = Some(id(2));
    let plan = plan_with(Some(topic(Some(1), 4..9)), newer, &options, 9000);
    assert_eq!(
        (plan.source_id, plan.replication_factor),
        (Some(id(2)), None)
    );
    assert_eq!(
        plan.warnings,
        [Warning::NotDescribed, Warning::RetentionLifted]
    );
}

#[test]
fn a_name_with_several_logs_is_never_guessed_and_deleted_topics_come_back_only_by_name() {
    use LogState::{Copying, Current, Dropped, Unknown};
    let full = |number, state| log(number, state, None, &[(0..5, 0)]);
    let empty = |number, state| log(number, state, None, &[]);
    // The log that `choose` and `choose_all` take: 0 for none, and `None` if they refuse.
    for (logs, by_name, of_all) in [
        (
            vec![full(1, Current), empty(2, Unknown), full(3, Copying)],
            Some(1),
            Some(1),
        ),
        (vec![full(1, Current), full(2, Dropped)], None, Some(1)),
        (vec![empty(1, Current), full(2, Dropped)], Some(2), Some(1)),
        (vec![full(1, Current), full(2, Unknown)], None, None),
        (vec![full(2, Dropped)], Some(2), Some(0)),
    ] {
        let catalog = Catalog {
            snapshot: Some(snapshot(vec![topic(None, 0..0)])),
            logs,
        };
        let number =
            |chosen: Result<Source<'_>, _>| Some(chosen.ok()?.log.map_or(0, |it| it.prefix.id().0));
        assert_eq!(number(catalog.choose("orders", None)), by_name);
        assert_eq!(number(catalog.choose_all().remove(0)), of_all);
        assert_eq!(number(catalog.choose("orders", Some(LogId(2)))), Some(2));
    }
    let deleted = Catalog {
        snapshot: Some(snapshot(Vec::new())),
        logs: vec![full(2, Dropped)],
    };
    assert!(deleted.choose_all().is_empty());
    assert_eq!(
        deleted.choose("other", None).unwrap_err(),
        ChoiceError::NoTopic("other".to_owned())
    );
}

#[test]
fn groups_get_offsets_of_the_same_topic_within_what_was_restored() {
    let plan = plan(5..20, &[(0..20, 0)], false);
    let topics = [RestoredOffsets::as_planned(&plan)];
    for (stored, expected) in [
        ((1, 0, 12), Some(12)),
        ((1, 0, 25), Some(20)),
        ((1, 0, 2), Some(5)),
        ((1, 1, 9), Some(0)),
        ((1, 2, 9), None),
        ((2, 0, 12), None),
    ] {
        let files = [
            groups_file(0, 2, &[stored]),
            groups_file(1, 1, &[(1, 0, 7)]),
        ];
        let commits = group_commits(&files, &topics);
        assert_eq!(
            commits.get("billing").map(|it| it[0].offset.get()),
            expected
        );
    }
}

#[test]
fn a_copy_has_the_same_log_id_in_every_version() {
    let cluster = ClusterPrefix::new("c");
    let mut ids = copy_log_ids(&cluster.log("orders", LogId(1)), &cluster, "old");
    assert_eq!(ids.next(), Some(LogId(0xe08d_bff1_22f5_e7ce)));
    assert_ne!(ids.next(), Some(LogId(0xe08d_bff1_22f5_e7ce)));
}

#[test]
fn the_repeat_of_an_undone_deletion_chooses_the_original_again() {
    let (cluster, original) = (
        ClusterPrefix::new("c"),
        log(1, LogState::Dropped, None, &[(0..5, 0)]),
    );
    let copy = copy_log_ids(&original.prefix, &cluster, "orders")
        .next()
        .unwrap();
    let logs = vec![original, log(copy.0, LogState::Current, None, &[(0..5, 0)])];
    let mut catalog = Catalog {
        snapshot: None,
        logs,
    };
    catalog.forget_copies(&cluster, &[].into());
    catalog.choose("orders", None).unwrap_err();
    catalog.forget_copies(&cluster, &[copy].into());
    assert_eq!(
        catalog
            .choose("orders", None)
            .unwrap()
            .log
            .unwrap()
            .prefix
            .id(),
        LogId(1)
    );
}

#[test]
fn a_gap_beyond_the_snapshot_is_passed_unless_it_may_be_an_unfinished_upload() {
    let listed = [0..10, 50..51, 51..52, 52..53, 53..54].map(|it| (it, 1));
    let passed = plan(0..10, &listed, true);
    assert_eq!(passed.partitions[0].offsets, offsets(50..54));
    assert_eq!(passed.warnings[0], Warning::Missing(FIRST, offsets(10..50)));
    assert_eq!(
        plan(0..10, &listed[..4], true).partitions[0].offsets,
        offsets(0..10)
    );
}

#[test]
fn the_offsets_of_a_deleted_topic_are_carried_over() {
    let mut file = groups_file(0, 2, &[(1, 0, 9)]);
    let earlier = groups_file(0, 1, &[(1, 0, 5), (2, 0, 6), (3, 0, 7)]);
    file.carry_over(earlier, &[id(1), id(2)].into());
    assert_eq!(file, groups_file(0, 2, &[(1, 0, 9), (2, 0, 6)]));
}

#[test]
fn an_object_without_timestamps_expires_by_its_upload() {
    let list = ObjectList::new(vec![object(0..5, 0, -1000), object(5..9, 0, -2000)]);
    let retention = RemoteRetention {
        max_age: Some(std::time::Duration::from_millis(500)),
        max_bytes: None,
    };
    let start = retention.start(&list, offsets(0..9), 0, Timestamp::new(2100));
    assert_eq!(start, Offset::new(5));
}
