use std::collections::BTreeSet;
use std::time::Duration;

use corelog_protocol::{LeaderEpoch, Timestamp};
use corelog_runtime::testing::seeds;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{object, offsets};
use crate::{MergeRules, ObjectList, RemoteObject};

const HOUR_MS: i64 = 3_600_000;
const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

fn merged(sources: &[RemoteObject]) -> RemoteObject {
    let mut merged = *sources.last().unwrap();
    merged.name.base_offset = sources[0].name.base_offset;
    merged.name.max_timestamp = sources
        .iter()
        .map(|it| it.name.max_timestamp)
        .max()
        .unwrap();
    merged.size = sources.iter().map(|it| it.size).sum();
    merged
}

fn due(rules: MergeRules, objects: &[RemoteObject]) -> Vec<RemoteObject> {
    rules
        .plan(objects, Timestamp::new(i64::MAX))
        .into_iter()
        .map(merged)
        .collect()
}

#[test]
fn a_quiet_partition_has_at_most_100_objects_throughout_a_year() {
    let mut random = StdRng::seed_from_u64(0);
    for (per_hour, records) in [(1, 1..2), (1, 3..4), (1, 1..100), (6, 1..2), (6, 1..20)] {
        let (mut list, mut end, mut rewritten) = (ObjectList::default(), 0, 0);
        for number in 1..=365 * 24 * per_hour {
            let base = end;
            end += random.random_range(records.clone());
            let size = 100 * (end - base) as u64;
            list.push(RemoteObject {
                size,
                ..object(base..end, 0, number * HOUR_MS / per_hour)
            });
            if number % (2 * per_hour) == 0 {
                for object in due(MergeRules::new(16 << 20, WEEK), list.objects()) {
                    rewritten += object.size;
                    list.insert(object);
                }
            }
            let count = list.objects().len();
            assert!(
                count <= 100,
                "{count} objects for {per_hour} times {records:?}"
            );
        }
        assert_eq!(list.gaps(offsets(0..end)), []);
        assert!(
            rewritten <= 5 * 100 * end as u64,
            "{rewritten} bytes for {end} records"
        );
        for pair in list.objects().windows(2) {
            let span_ms = pair[1].name.max_timestamp.get() - pair[0].name.max_timestamp.get();
            assert!(Duration::from_millis(span_ms as u64) <= 2 * WEEK);
        }
    }
}

#[test]
fn a_short_segment_time_and_long_pauses_leave_at_most_100_objects_too() {
    let hour = WEEK / 168;
    // Bursts between pauses of two to seven weeks, which few merges may cross.
    let bursts = [350, 560, 700, 1_120]
        .into_iter()
        .flat_map(|pause| [15, 63, 127, 300, 700].map(|busy| (WEEK, busy, busy + pause)));
    let others = [
        (hour / 60, 1, 1),
        (24 * hour, 1, 1),
        (hour, 8, 24),
        (WEEK, 50, 400),
        (WEEK, 23, 370),
    ];
    for (segment_time, busy_hours, period_hours) in bursts.chain(others) {
        for retention in [None, Some(53 * WEEK)] {
            let rules = MergeRules::new(16 << 20, segment_time).with_retention(retention);
            let mut list = ObjectList::default();
            let hours = (0..365 * 24).filter(|it| it % period_hours < busy_hours);
            for (base, hour) in (0..).zip(hours) {
                list.push(object(base..base + 1, 0, hour * HOUR_MS));
                if list.objects().len() <= 100 {
                    continue;
                }
                for object in due(rules, list.objects()) {
                    list.insert(object);
                }
                assert!(
                    list.objects().len() <= 100,
                    "{rules:?}, {busy_hours} of {period_hours} hours"
                );
            }
            let span_ms = |it: &[RemoteObject]| {
                it[1].name.max_timestamp.get() - it[0].name.max_timestamp.get()
            };
            let is_merged = |it: &&[RemoteObject]| it[1].size > object(0..1, 0, 0).size;
            let longest_ms = list
                .objects()
                .windows(2)
                .filter(is_merged)
                .map(span_ms)
                .max()
                .unwrap_or(0);
            assert!(retention.is_none_or(|it| Duration::from_millis(longest_ms as u64) <= it / 8));
        }
    }
}

#[test]
fn merges_keep_to_their_size_and_leave_large_objects_alone() {
    let objects = Vec::from_iter((0..64).map(|base| object(base..base + 1, 0, 0)));
    let largest = |max_bytes| {
        due(MergeRules::new(max_bytes, WEEK), &objects)
            .iter()
            .map(|it| it.size)
            .max()
    };
    assert_eq!([largest(1000), largest(399)], [Some(800), None]);
}

#[test]
fn a_short_retention_shortens_the_merged_objects() {
    let hours = Vec::from_iter((0..168).map(|hour| object(hour..hour + 1, 0, hour * HOUR_MS)));
    let rules = MergeRules::new(1 << 20, WEEK).with_retention(Some(WEEK));
    assert_eq!(due(rules, &hours).iter().map(|it| it.size).max(), Some(800));
}

#[test]
fn records_without_timestamps_do_not_expire_by_an_older_one() {
    let count = |time| {
        let objects = [
            object(0..2, 0, 5),
            object(2..3, 0, time),
            object(3..4, 0, -50),
        ];
        due(MergeRules::new(1000, WEEK), &objects).len()
    };
    assert_eq!([count(10), count(60), count(-10)], [0, 1, 1]);
}

/// Leaders plan under different settings. Their puts, and the deletions of sweeps with incomplete
/// listings, take effect at any later time.
#[test]
fn late_merges_and_sweeps_leave_no_gap_and_no_orphan() {
    for seed in seeds(20) {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut bucket, mut puts, mut deletes) = (BTreeSet::new(), Vec::new(), Vec::new());
        let (mut recorded, mut epoch) = (0..0, 0);
        for time in 0..400 {
            let range = offsets(recorded.clone());
            let mut listed = Vec::from_iter(bucket.iter().copied());
            let list = ObjectList::recorded(listed.clone(), range.clone());
            assert_eq!(list.gaps(range.clone()), []);
            assert_eq!(ObjectList::new(listed.clone()).gaps(range.clone()), []);
            let deletable = list.deletable(&listed, range.clone(), LeaderEpoch::new(epoch));
            let serving = Vec::from_iter(list.serving(range.clone()).copied());
            let first_end = serving.first().map(|it| it.name.end_offset);
            let mut later = listed
                .iter()
                .filter(|it| Some(it.name.end_offset) > first_end);
            assert!(later.all(|it| serving.contains(it) != deletable.contains(&it.name)));
            match random.random_range(0..16) {
                0 => epoch += 1,
                1 => recorded.start = recorded.end.min(recorded.start + random.random_range(0..9)),
                2 => puts.extend(due(
                    MergeRules::new(
                        random.random_range(400..5000),
                        Duration::from_millis(random.random_range(1..99)),
                    ),
                    &serving,
                )),
                3 => {
                    listed.retain(|_| random.random_bool(0.9));
                    let list = ObjectList::recorded(listed.clone(), range.clone());
                    deletes.extend(list.deletable(&listed, range, LeaderEpoch::new(epoch)));
                }
                4..8 if !puts.is_empty() => {
                    bucket.insert(puts.swap_remove(random.random_range(0..puts.len())));
                }
                8..12 if !deletes.is_empty() => {
                    let names = deletes.split_off(random.random_range(0..deletes.len()));
                    bucket.retain(|it: &RemoteObject| !names.contains(&it.name));
                }
                _ => {
                    let base = recorded.end;
                    recorded.end += random.random_range(1..6);
                    bucket.insert(object(base..recorded.end, epoch, time));
                }
            }
        }
    }
}
