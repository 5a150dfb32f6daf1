//! What `mirror status` advises for a mirror whose source has lost its records.

use super::site::*;
use crate::harness::{Running, corelog};

#[test]
fn a_stopped_mirror_is_failed_over_or_saved_before_it_is_copied_anew() {
    let (source, site, topics) = (Site::start(""), Site::start(""), "kept renewed");
    let create = format!("topic create {topics} -p 1");
    source.run(&create);
    source.produce(topics, 0..10);
    let mut copier = corelog(&[
        "mirror",
        "run",
        "--interval=100ms",
        "--http-listen=127.0.0.1:0",
    ]);
    copier.args(["-b", &site.cluster.bootstrap()]);
    copier.arg(format!("--source={}", source.cluster.broker(1).kafka()));
    let _copier = Running::start(copier);
    site.until_described(topics, |it| it["high_watermark"] == 10);
    source.run(&format!("topic delete {topics}"));
    source.run(&create);
    source.produce(topics, 10..15);

    let advice = site.until_printed("mirror status kept", "created again");
    site.run(&format!("{} kept", command_in(&advice, "mirror failover")));
    site.assert_all_hold("kept", &ALL, 0..10);

    let advice = site.until_printed("mirror status renewed", "only then delete the mirror");
    let saved = site.run(&command_in(&advice, "consume").replace("TOPIC", "renewed"));
    site.run("topic delete renewed");
    site.until_described("renewed", |it| it["high_watermark"] == 5);
    assert_eq!(
        [numbers_in(&saved), site.read("renewed")].concat(),
        Vec::from_iter(0..15)
    );
}
