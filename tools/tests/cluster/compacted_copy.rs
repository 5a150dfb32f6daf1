//! The copy of a compacted topic may outlast `delete.retention.ms`.

use super::*;

#[test]
fn an_expired_tombstone_stays_until_the_new_replica_has_it() {
    let dir = tempfile::tempdir().unwrap();
    let options = ["--brokers=2", "--set=log.cleaner.backoff.ms=10"];
    let cluster = Cluster::start(dir.path(), 121, &options);
    let run = |line: &str| cluster.run(&Vec::from_iter(line.split(' ')));
    let produce = |line: &str| {
        let arguments = ["produce", "accounts", "-q", "-K", ":", "-Z"];
        let mut producing = Running::start(cluster.corelog(&arguments));
        producing.feed(format!("{line}\n").as_bytes());
        producing.finish();
    };
    let has = |word: &str| run("consume accounts -o beginning -e -f %k:%s,").contains(word);
    let compact_away = |word: &str| {
        let is_gone = holds_in_time(|| {
            produce("counter:next");
            !has(word)
        });
        assert!(is_gone, "{word}");
    };
    run(
        "topic create accounts -p 1 --replication-factor 1 --config cleanup.policy=compact \
         --config segment.ms=1 --config min.cleanable.dirty.ratio=0 --config delete.retention.ms=0",
    );
    produce(&format!("deleted:{}", "x".repeat(1000)));
    produce("counter:first");
    run("topic reassign accounts --replication-factor 2 --throttle 1");
    produce("deleted:");
    for _ in 0..3 {
        produce("counter:old");
        compact_away("old");
    }
    assert!(has("deleted"));
    run("topic reassign accounts --replication-factor 2 --throttle 1GiB --watch");
    compact_away("deleted");
}
