use std::time::Duration;

use corelog_protocol::{LeaderEpoch, Offset, Timestamp};

use super::{object, offsets};
use crate::{ObjectList, RemoteRetention};

#[test]
fn a_higher_epoch_voids_all_that_ends_after_its_base() {
    let counting = [object(0..10, 1, 0), object(10..15, 2, 0)];
    let void = [object(10..20, 1, 0), object(20..30, 1, 0)];
    let listed = [void, counting].concat();
    assert_eq!(ObjectList::new(listed.clone()).objects(), counting);
    let expected = [void[0].name, void[1].name, counting[0].name];
    let list = ObjectList::recorded(listed.clone(), offsets(14..15));
    assert_eq!(
        list.deletable(&listed, offsets(14..15), LeaderEpoch::new(2)),
        expected
    );
}

#[test]
fn a_foreign_object_goes_once_those_that_it_voids_are_put_again() {
    let own = [(0..2, 0), (2..4, 0), (4..5, 0), (5..6, 2)].map(|(it, epoch)| object(it, epoch, 0));
    let (foreign, epoch) = (object(2..3, 1, 0), LeaderEpoch::new(2));
    let mut listed = [&own[..], &[foreign]].concat();
    let list = ObjectList::recorded(listed.clone(), offsets(0..6));
    assert_eq!(list.deletable(&listed, offsets(0..6), epoch), []);
    assert_eq!(
        list.voided_by(listed.clone(), offsets(0..6)),
        [(own[2], Some(epoch)), (own[1], Some(epoch))]
    );

    listed.extend([object(4..5, 2, 0), object(2..4, 2, 0)]);
    let list = ObjectList::recorded(listed.clone(), offsets(0..6));
    assert_eq!(
        list.deletable(&listed, offsets(0..6), epoch),
        [own[1].name, own[2].name, foreign.name]
    );
    assert_eq!(list.voided_by(listed, offsets(0..6)), []);
}

/// Scenario: without conditional writes, two clusters have uploaded in the same epoch.
#[test]
fn an_object_within_a_void_one_of_its_epoch_is_put_again() {
    let listed =
        [(0..2, 1), (2..3, 1), (2..16, 1), (3..19, 2)].map(|(it, epoch)| object(it, epoch, 0));
    let list = ObjectList::recorded(listed.to_vec(), offsets(0..19));
    assert_eq!(
        list.voided_by(listed.to_vec(), offsets(0..19)),
        [(listed[1], Some(LeaderEpoch::new(2)))]
    );
}

/// Scenario: a copy of the cluster has put one object, in a higher epoch.
#[test]
fn a_foreign_epoch_voids_no_recorded_object_and_no_upload_of_the_leader() {
    let own = [0..10, 10..20, 20..30, 30..40].map(|it| object(it, 1, 0));
    for foreign in [10..11, 10..20, 10..25] {
        let listed = [&own[..], &[object(foreign, 2, 0)]].concat();
        let list = ObjectList::recorded(listed.clone(), offsets(0..30));
        assert_eq!(list.objects(), own);
        assert_eq!(
            list.deletable(&listed, offsets(0..30), LeaderEpoch::new(1)),
            []
        );
    }
}

#[test]
fn only_rivals_and_the_neighbours_of_gaps_are_ambiguous() {
    let ends = |listed: &[_]| {
        let (_, found) = ObjectList::with_ambiguities(listed.to_vec(), offsets(0..30));
        Vec::from_iter(found.iter().map(|it| (it.end.get(), it.candidates.len())))
    };
    let [a, b, c] = [
        object(0..10, 1, 0),
        object(10..20, 2, 0),
        object(20..30, 2, 0),
    ];
    assert_eq!(ends(&[a, b, c]), []);
    assert_eq!(ends(&[a, b, c, object(20..30, 3, 0)]), [(30, 2)]);
    assert_eq!(ends(&[a, object(10..15, 1, 0), c]), [(15, 1)]);
    assert_eq!(ends(&[a, b, object(10..30, 1, 0)]), [(30, 1)]);
}

#[test]
fn a_merged_object_serves_metadata_that_is_older_than_the_merge() {
    let listed = vec![
        object(0..10, 1, 0),
        object(10..40, 2, 0),
        object(15..20, 1, 0),
    ];
    for end in [20, 25] {
        let list = ObjectList::recorded(listed.clone(), offsets(0..end));
        assert_eq!(list.objects(), &listed[..2]);
    }
}

/// Scenario: DeleteRecords overtook an upload, and the retry has cut its records in two. The leader
/// sweeps when only the first is recorded, and its successor begins at the end of that.
#[test]
fn a_recorded_object_stays_while_its_replacement_can_become_void() {
    let listed = [5..12, 5..8, 8..12].map(|it| object(it, 0, 0));
    let list = ObjectList::recorded(listed.to_vec(), offsets(5..12));
    let deleted = |end| {
        let mut names = list.deletable(&listed, offsets(5..12), LeaderEpoch::ZERO);
        names.retain(|it| !list.has_unrecorded_replacement(it, offsets(5..end)));
        names
    };
    assert_eq!(deleted(8), []);
    assert_eq!(deleted(12), [listed[1].name, listed[2].name]);
    let without_them = ObjectList::recorded(vec![listed[0], object(8..9, 1, 0)], offsets(5..9));
    assert_eq!(without_them.gaps(offsets(5..9)), [offsets(5..8)]);
}

/// A quadratic step would take hours here.
#[test]
fn many_small_objects_behind_a_long_one_take_linear_time() {
    let small = (1_000_000..1_200_000).map(|base| object(base..base + 1, 1, 5));
    let listed = Vec::from_iter([object(0..1_000_000, 1, 5)].into_iter().chain(small));
    let all = || offsets(0..1_200_000);
    let list = ObjectList::recorded(listed.clone(), all());
    let retention = RemoteRetention {
        max_age: Some(Duration::ZERO),
        max_bytes: None,
    };
    assert_eq!(
        retention.start(&list, all(), 0, Timestamp::new(6)),
        all().end
    );
    assert_eq!(list.first_at_or_after(Timestamp::new(6), all()), Ok(None));
    assert_eq!(list.deletable(&listed, all(), LeaderEpoch::new(1)), []);
}

#[test]
fn of_overlapping_objects_the_one_that_ends_first_serves() {
    let objects = [
        object(0..50, 1, 0),
        object(5..10, 1, 0),
        object(8..30, 1, 0),
    ];
    let list = ObjectList::recorded(objects.to_vec(), offsets(8..10));
    assert_eq!(Vec::from_iter(list.serving(offsets(8..10))), [&objects[1]]);
    assert_eq!(list.containing(Offset::new(49)), Some(&objects[0]));
}

#[test]
fn a_gap_is_named_and_never_passed() {
    let objects = [
        object(0..10, 1, 50),
        object(10..20, 1, 70),
        object(30..40, 1, 90),
    ];
    let list = ObjectList::new(objects.to_vec());
    assert_eq!(
        list.gaps(offsets(5..45)),
        [offsets(20..30), offsets(40..45)]
    );
    assert_eq!(list.containing(Offset::new(20)), None);
    assert_eq!(list.contiguous_end(Offset::new(5)), Offset::new(20));
    let at = |time, range| list.first_at_or_after(Timestamp::new(time), offsets(range));
    assert_eq!(at(50, 0..40), Ok(Some(&objects[0])));
    assert_eq!(at(50, 10..40), Ok(Some(&objects[1])));
    assert_eq!(at(71, 0..20), Ok(None));
    assert_eq!(at(71, 0..40), Err(Offset::new(20)));
}

#[test]
fn retention_takes_whole_objects_from_the_front() {
    let times = [-1, 100, 900, 200, 300].into_iter().zip(0..);
    let list = ObjectList::new(
        times
            .map(|(time, n)| object(n * 10..n * 10 + 10, 1, time))
            .collect(),
    );
    let start = |age: Option<u64>, max_bytes, local_bytes| {
        let max_age = age.map(Duration::from_millis);
        let retention = RemoteRetention { max_age, max_bytes };
        // The last object is not recorded, and the one before it only in part.
        retention
            .start(&list, offsets(5..35), local_bytes, Timestamp::new(1000))
            .get()
    };
    assert_eq!(start(None, None, 0), 5);
    assert_eq!(start(Some(900), None, 0), 5);
    assert_eq!(start(Some(899), None, 0), 20);
    assert_eq!(start(Some(100), None, 0), 20);
    assert_eq!(start(Some(99), None, 0), 35);
    assert_eq!(start(None, Some(301), 0), 5);
    assert_eq!(start(None, Some(300), 0), 10);
    assert_eq!(start(None, Some(300), 100), 20);
    assert_eq!(start(Some(500), Some(100), 0), 35);
}
