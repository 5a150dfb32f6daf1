//! The public library takes and returns the released structs, never their working namesakes. The
//! compatibility check cannot tell the two apart in a signature.

use std::time::Duration;

use corelog_broker::config::{ConfigLayers, Settings, TopicConfig};
use corelog_broker::log::{
    LogConfig, LogOptions, LogStats, NewPartition, PartitionLog, RetentionRules, ShardLog,
};
use corelog_broker::partition::Partition;

const _: () = {
    let _: fn(_, _, LogOptions, _, _) -> _ = ShardLog::start;
    let _: fn(_, _, _, LogConfig, _) -> _ = ShardLog::open_partition;
    let _: fn(_, _, _, LogConfig, _, _) -> _ = ShardLog::open_viewed;
    let _: fn(_, Vec<NewPartition>) -> _ = ShardLog::create_partitions;
    let _: fn(_) -> LogStats = ShardLog::stats;
    let _: fn(_, LogConfig) = PartitionLog::set_config;
    let _: fn(_, &TopicConfig, _, _, _, _) -> _ = Partition::lead;
    let _: fn(NewPartition) -> LogConfig = |new| new.config;
};

#[test]
fn topic_defaults_from_flags_and_from_code_both_take_effect() -> anyhow::Result<()> {
    let mut layers = ConfigLayers::new();
    layers.flag("log.retention.ms", "5000")?;
    let mut broker = layers.build()?;
    broker.topic_defaults.flush_messages = Some(7);
    assert!(broker.to_toml().contains("log.flush.interval.messages = 7"));

    let explicit = Settings::from([("segment.bytes".to_owned(), "1MiB".to_owned())]);
    let topic: TopicConfig = broker.topic_defaults.with_explicit(&explicit)?;
    let (log, retention) = (LogConfig::from(&topic), RetentionRules::from(&topic));
    assert_eq!((log.segment_bytes, log.flush_records), (1 << 20, Some(7)));
    assert_eq!(retention.max_age, Some(Duration::from_secs(5)));
    assert_eq!(topic.describe(&explicit).len(), TopicConfig::KEYS.len());
    Ok(())
}
