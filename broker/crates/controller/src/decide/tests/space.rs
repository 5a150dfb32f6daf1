//! The commands that place replicas, on disks of a known size.

use corelog_balance::BalanceSettings;
use corelog_metadata::{DiskSpace, LoadReport, ReplicaLoad};
use corelog_protocol::{Offset, PartitionIndex};

use super::fixture::{Fixture, id, ids};
use super::*;

/// Each broker reports that it uses so many of 100 GiB, and 20 GiB for a replica of `t`.
fn measure(fixture: &mut Fixture, used_gib: &[u64]) {
    let image = Arc::new(fixture.image.clone());
    let replica = ReplicaLoad {
        partition: PartitionIndex::ZERO,
        size_bytes: 20 << 30,
        log_end_offset: Offset::ZERO,
        traffic_bytes: 0,
    };
    let reports = (1..).map(id).zip(used_gib).map(|(broker, used)| {
        let held = image
            .topic("t")
            .filter(|it| it.partitions[0].replicas.contains(&broker));
        let report = LoadReport {
            disk: Some(DiskSpace {
                used_bytes: used << 30,
                free_bytes: (100 - used) << 30,
            }),
            topics: Vec::from_iter(held.map(|it| (it.id, vec![replica]))),
        };
        (broker, report)
    });
    let settings = BalanceSettings::of(&BrokerConfig::default(), &image);
    let last = &mut fixture.loads.measurements;
    *last = Arc::new(last.with(&image, &reports.collect(), &settings, Duration::ZERO));
}

fn on_1_and_2(used_gib: [u64; 4]) -> Fixture {
    let mut fixture = Fixture::on(&[1, 2], &[]);
    measure(&mut fixture, &used_gib);
    fixture
}

#[test]
fn a_drain_and_a_removal_choose_the_disk_with_room() {
    for (used, taker) in [([20, 20, 65, 10], 4), ([20, 20, 10, 65], 3)] {
        let (mut drained, mut removed) = (on_1_and_2(used), on_1_and_2(used));
        drained.drain(2, Drain::Replicas).unwrap();
        assert_eq!(drained.partition().adding[..], [id(taker)]);
        removed.fence(2);
        removed.remove(2, false).unwrap();
        assert_eq!(removed.partition().replicas[..], ids(&[1, taker]));
    }
}

#[test]
fn a_drain_passes_over_a_broker_that_was_fenced_or_is_on_probation() {
    let changes: [fn(&mut Fixture); 2] = [|it| it.fence(4), |it| it.loads.avoided.push(id(4))];
    for change in changes {
        let mut fixture = on_1_and_2([20, 20, 65, 10]);
        change(&mut fixture);
        fixture.drain(2, Drain::Replicas).unwrap();
        assert_eq!(fixture.partition().adding[..], [id(3)]);
    }
}

#[test]
fn what_does_not_fit_is_refused_with_its_figures_and_changes_nothing() {
    let mut fixture = on_1_and_2([20, 20, 80, 75]);
    fixture.fence(2);
    let before = fixture.image.offset;
    let dry_run = Command::Drain {
        broker: id(2),
        drain: Drain::Replicas,
        validate_only: true,
    };
    let Outcome::Drain(dry_run) = fixture.run(&dry_run) else {
        panic!("the outcome of a drain")
    };
    let figures = "broker 4 uses 75.0 GiB (75 %) of 100.0 GiB, would use 95.0 GiB (95 %) with the copies, \
                   and may be filled to 90 %: add a broker";
    for refusal in [
        dry_run.unwrap_err(),
        fixture.drain(2, Drain::Replicas).unwrap_err(),
        fixture.remove(2, false).unwrap_err(),
        fixture.reassign(Some(&[1, 4])).unwrap_err(),
        fixture.reassign(Some(&[1, 2, 4])).unwrap_err(),
    ] {
        assert!(refusal.message.contains(figures), "{}", refusal.message);
    }
    assert_eq!(fixture.image.offset, before);
    fixture.remove(2, true).unwrap();
    assert_eq!(fixture.partition().replicas[..], [id(1)]);
}

#[test]
fn what_copies_nothing_is_accepted_on_full_disks() {
    let mut fixture = on_1_and_2([20; 4]);
    fixture.reassign(Some(&[1, 3])).unwrap();
    measure(&mut fixture, &[100; 4]);
    for target in [Some(&[3, 1][..]), None, Some(&[2, 1]), Some(&[1])] {
        fixture.reassign(target).unwrap();
    }
    fixture.drain(1, Drain::Leaders).unwrap();
}

#[test]
fn new_topics_avoid_a_full_disk() {
    for used in [[20, 20, 20, 85], [85, 20, 85, 96], [96, 96, 96, 100]] {
        let mut fixture = on_1_and_2(used);
        fixture.create(topic("a")).unwrap();
        fixture.create(topic("b")).unwrap();
        assert_eq!(fixture.image.load_of(id(4)).replicas, 0);
        assert_eq!(fixture.image.load_of(id(3)).leaders, 2);
    }
}

#[test]
fn a_topic_is_refused_only_where_no_replica_could_take_a_record() {
    for used in [&[93; 3][..], &[99; 3], &[100, 100, 50], &[100]] {
        let mut fixture = Fixture::of(used.len() as i32);
        measure(&mut fixture, used);
        fixture.create(topic("a")).unwrap();
    }
    let mut fixture = on_1_and_2([100; 4]);
    let refused = fixture.create(topic("a"));
    assert_eq!(rejection(&refused).0, ErrorCode::PolicyViolation);
    fixture.create(topic(OFFSETS_TOPIC)).unwrap();
}

#[test]
fn similar_disks_on_both_sides_of_a_limit_share_a_new_topic() {
    for used in [[79, 81], [89, 91]] {
        let mut fixture = Fixture::of(6);
        measure(&mut fixture, &used.repeat(3));
        fixture.create(topic_of("a", 60)).unwrap();
        for load in (1..=6).map(|it| fixture.image.load_of(id(it))) {
            assert!(
                load.leaders == 10 && load.replicas.abs_diff(30) <= 1,
                "{load:?}"
            );
        }
    }
}
