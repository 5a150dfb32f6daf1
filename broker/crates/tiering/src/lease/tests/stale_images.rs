//! A cluster without a copy, one of whose nodes finds a lease that its image lacks.

use futures_util::future::join;

use super::*;

impl Node {
    fn fall_behind(&self) {
        self.lag.image.replace(Some(self.metadata.image()));
    }
}

#[test]
fn a_follower_that_lags_after_its_start_reports_no_other_cluster() {
    simulate(async |bucket, controller| {
        let follower = Node::start_as(&bucket, &controller.metadata, false);
        follower.fall_behind();
        sleep(MINUTE).await;
        assert_eq!(follower.store.trouble(), None);
        follower.lag.is_cut_off.set(true);
        assert!(!follower.may_write().await);
        assert!(follower.store.trouble().unwrap().0.contains("caught up"));
        follower.lag.image.take();
        sleep(MINUTE).await;
        assert!(follower.may_write().await);
        assert_eq!(follower.store.trouble(), None);
    });
}

#[test]
fn a_controller_that_is_deposed_during_its_claim_announces_no_conflict() {
    simulate(async |bucket, mut deposed| {
        deposed = Node::start(&bucket, &deposed.metadata);
        while deposed
            .metadata
            .image()
            .remote
            .lease()
            .confirmed_holder
            .is_some()
        {
            pause(100).await;
        }
        deposed.fall_behind();
        deposed.lag.is_cut_off.set(true);
        let next = Node::start(&bucket, &deposed.metadata);
        for is_cut_off in [true, false] {
            deposed.lag.is_cut_off.set(is_cut_off);
            sleep(2 * MINUTE).await;
            assert_eq!(next.store.trouble(), None);
            assert_eq!(deposed.takeover_code(), None);
        }
    });
}

#[test]
fn a_deposed_controller_that_is_elected_again_holds_no_deletions() {
    simulate(async |bucket, first| {
        let second = Node::start_as(&bucket, &first.metadata, false);
        assert!(second.may_write().await);
        first.fall_behind();
        second.is_active.set(true);
        sleep(MINUTE).await;
        drop(second);
        first.lag.image.take();
        sleep(MINUTE).await;
        assert!(!first.holds_deletions().await);
    });
}

#[test]
fn a_write_that_began_before_the_upgrade_was_finalized_waits_for_the_lease() {
    simulate(async |bucket, controller| {
        let mut before = Metadata::new().image();
        before.feature_level = STORE_LEASE_LEVEL - 1;
        let follower = Node::start_as(&bucket, &controller.metadata, false);
        follower.lag.image.replace(Some(before.clone()));
        let (written, ()) = join(follower.store.writable(&before), async {
            sleep(MINUTE / 4).await;
            assert_eq!(follower.store.trouble(), None);
            follower.lag.image.take();
        })
        .await;
        written.unwrap();
    });
}
