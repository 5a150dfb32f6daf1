//! How many replicas a broker receives at a time.

use super::fixture::Fixture;
use super::id;
use crate::copies_under_way;

#[test]
fn empty_replicas_move_by_the_hundred_and_others_four_at_a_time() {
    for (size, together) in [(0, 256), (1, 4)] {
        let mut cluster = Fixture::new(&[""; 2], 1);
        cluster.create(&[[1]; 1_100], 0);
        cluster.sizes.values_mut().for_each(|it| *it = size);
        let mut round = cluster.stable_round();
        assert_eq!(copies_under_way(&cluster.image)[&id(2)], together);
        assert_eq!(cluster.resume(&mut round), []);
        cluster.complete();
        assert_eq!(cluster.resume(&mut round).len(), together);
    }
}

#[test]
fn a_broker_with_more_shards_receives_more_replicas_unless_the_limit_is_set() {
    for (shards, copies_max, together) in [(8, None, 4), (64, None, 32), (64, Some(5), 5)] {
        let mut cluster = Fixture::new(&[""; 2], shards);
        if let Some(copies_max) = copies_max {
            cluster.config.balance_copies_max = copies_max;
        }
        cluster.create(&[[1]; 100], 0);
        cluster.sizes.values_mut().for_each(|it| *it = 1);
        cluster.stable_round();
        assert_eq!(copies_under_way(&cluster.image)[&id(2)], together);
    }
}
