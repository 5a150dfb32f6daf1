use std::time::Duration;

use corelog_protocol::{Offset, Timestamp};

use super::{object, offsets};
use crate::{ObjectList, RemoteRetention, deletable};

#[test]
fn a_higher_epoch_voids_all_that_ends_after_its_base() {
    let counting = [object(0..10, 1, 0), object(10..15, 2, 0)];
    let void = [object(10..20, 1, 0), object(20..30, 1, 0)];
    let listed = [void, counting].concat();
    assert_eq!(ObjectList::new(listed.clone()).objects(), counting);
    let expected = [void[0].name, void[1].name, counting[0].name];
    assert_eq!(deletable(listed, Offset::new(14)), expected);
}

#[test]
fn of_overlapping_objects_the_one_that_ends_first_serves() {
    let objects = [
        object(0..50, 1, 0),
        object(5..10, 1, 0),
        object(8..30, 1, 0),
    ];
    let list = ObjectList::new(objects.to_vec());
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
