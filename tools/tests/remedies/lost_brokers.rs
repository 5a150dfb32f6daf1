//! What `cluster describe` and `broker remove` advise for a broker that is away.

use super::site::*;

#[test]
fn a_lost_disk_is_replaced_by_an_empty_one_and_a_lost_broker_is_removed() {
    let mut site = Site::start("");
    site.create("orders", &[3, 2, 1], "");
    site.produce("orders", 0..30);
    site.kill(&[3]);
    site.until_printed("cluster describe", "if that is lost, on an empty one");
    site.cluster.wipe(3);
    site.cluster.run(&[3]);
    site.assign("orders", &[3, 2, 1]);
    site.assert_reads("orders", 0..30);

    site.kill(&[3]);
    let advice = site.until_printed("cluster describe", "forgets it");
    let refusal = site.until_printed(
        &command_in(&advice, "broker remove"),
        "To go on with fewer replicas",
    );
    site.run(&command_in(&refusal, "broker remove"));
    site.assert_all_hold("orders", &[1, 2], 0..30);
}

/// Broker 3 is away with 30 records. Broker 2 has 20 of them.
fn with_an_offline_partition() -> Site {
    let mut site = Site::start("");
    site.create("orders", &[3, 2], "--config=min.insync.replicas=1");
    site.produce("orders", 0..20);
    site.stop(&[2]);
    site.until_in_sync("orders", 1);
    site.produce("orders", 20..30);
    site.kill(&[3]);
    site.cluster.run(&[2]);
    site
}

#[test]
fn abandoning_a_broker_keeps_what_the_others_have() {
    let site = with_an_offline_partition();
    let advice = site.until_printed("cluster describe", "gives up what only it holds");
    let abandon = command_in(&advice, "broker remove");
    site.repeat(&command_in(&site.output(&abandon).1, "topic elect"));
    site.run(&abandon);
    site.assert_all_hold("orders", &[1, 2], 0..20);
}

#[test]
fn what_an_unclean_election_passed_over_comes_back_from_quarantine() {
    let mut site = with_an_offline_partition();
    let advice = site.until_printed("cluster describe", "have no leader");
    site.repeat(&command_in(&advice, "topic elect"));
    site.produce("orders", 30..45);
    site.cluster.run(&[3]);
    site.until_in_sync("orders", 2);
    assert_eq!(site.empty_quarantine(3, "orders"), Vec::from_iter(0..45));
}
