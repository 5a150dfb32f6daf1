#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::tests::broker_of;

const STORE: (&str, &str) = ("remote.log.storage.url", "s3://bucket");

fn set(settings: &[(&str, &str)]) -> BrokerConfig {
    broker_of(settings).unwrap()
}

#[test]
fn the_defaults_fit_every_limit_from_128_mib() {
    for limit in [128, 200, 256, 320, 640, 1024, 3000, 8000, 1 << 20] {
        for (cores, settings) in [1, 2, 7, 32, 1024]
            .into_iter()
            .flat_map(|cores| [(cores, &[][..]), (cores, &[STORE])])
        {
            let mut config = set(settings);
            let account = MemoryAccount::new(&config, limit * MIB, cores);
            let sum: u64 = account.parts().iter().map(|(_, bytes)| bytes).sum();
            assert_eq!(sum, account.total());
            assert!(sum <= limit * MIB, "{account}");
            assert_eq!(account.shortage(), None);
            assert_eq!(account.warnings(&config), []);
            account.apply(&mut config);
            config.validate().unwrap();
        }
    }
}

#[test]
fn a_gib_for_each_core_lowers_no_default() {
    for cores in [3, 8, 96] {
        for (mut config, remote_mib) in [(set(&[]), 256), (set(&[STORE]), (cores << 10) / 10)] {
            let mut expected = config.clone();
            let account = MemoryAccount::new(&config, cores << 30, cores as usize);
            account.apply(&mut config);
            expected.log_cleaner_dedupe_buffer_size = ByteSize::mib(64 * cores);
            expected.remote_log_memory_bytes = ByteSize::mib(remote_mib);
            assert_eq!(config, expected);
            assert_eq!(account.shards(), cores as usize);
            assert!(account.uses_huge_pages());
        }
    }
}

#[test]
fn explicit_limits_for_the_broker_do_not_grow_with_its_shards() {
    let maps = ("log.cleaner.dedupe.buffer.size", "128 MiB");
    let config = set(&[STORE, maps, ("remote.log.memory.bytes", "256 MiB")]);
    let mut fitted = config.clone();
    MemoryAccount::new(&config, 1 << 40, 192).apply(&mut fitted);
    assert_eq!(fitted, config);
}

#[test]
fn tiering_grows_only_into_what_explicit_shards_leave() {
    let config = set(&[STORE, ("shard.memory.bytes", "256 MiB")]);
    let account = MemoryAccount::new(&config, 28 << 30, 32);
    assert_eq!(account.warnings(&config), []);
    assert!(account.fitted.remote_memory > 256 * MIB);
}

#[test]
fn a_setting_that_does_not_fit_is_kept_and_named() {
    for (name, value) in [
        ("shard.memory.bytes", "200 MiB"),
        ("remote.log.memory.bytes", "1 GiB"),
        ("shard.producers.max", "1000000"),
        ("socket.request.max.bytes", "80 MiB"),
        ("max.connections", "20000"),
        ("socket.send.buffer.bytes", "4 MiB"),
        ("socket.receive.buffer.bytes", "4 MiB"),
    ] {
        let config = set(&[("cores", "2"), (name, value)]);
        let account = MemoryAccount::new(&config, 512 * MIB, 2);
        assert_eq!(account.shortage(), None);
        let warnings = account.warnings(&config);
        assert!(
            matches!(&warnings[..], [(_, remedy)] if remedy.contains(name)),
            "{name}: {warnings:?}"
        );
        let (mut fitted, key) = (config.clone(), BrokerConfig::key(name).unwrap());
        account.apply(&mut fitted);
        assert_eq!(key.get(&fitted), key.get(&config));
    }
}

#[test]
fn caches_may_grow_to_half_of_the_memory_unless_somebody_set_the_shards() {
    let account = |limit, settings: &[_]| MemoryAccount::new(&set(settings), limit, 4);
    let large = account(64 << 30, &[]);
    assert_eq!(large.required() + 4 * large.cache_extension(), 32 << 30);
    assert_eq!(account(256 * MIB, &[]).cache_extension(), 0);
    let explicit = [("shard.memory.bytes", "256 MiB")];
    assert_eq!(account(64 << 30, &explicit).cache_extension(), 0);
}

#[test]
fn a_generous_limit_for_tiering_takes_nothing_from_the_shards() {
    let shards = |settings: &[_]| {
        let account = MemoryAccount::new(&set(settings), 2 << 30, 8);
        (account.shards, account.fitted.shard_memory)
    };
    assert_eq!(shards(&[("remote.log.memory.bytes", "1 GiB")]), shards(&[]));
}
