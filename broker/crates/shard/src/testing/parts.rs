//! Test fixture: the parts of a shard on a simulated machine.
//!
//! The functions are inline, so that only tests compile them.

use std::rc::Rc;

use corelog_config::BrokerConfig;
use corelog_log::{JournalOptions, LogOptions, ShardLog};
use corelog_protocol::ShardId;
use corelog_runtime::{BufferPool, Mesh};

use super::one_topic::{BROKER, INCARNATION};
use crate::{OffsetsTopicOptions, ShardParts};

/// Small enough that a test recycles the journal.
#[inline]
pub fn log_options() -> LogOptions {
    LogOptions {
        journal: JournalOptions {
            file_bytes: 1 << 20,
            files: 2,
            checkpoint_bytes: 256 << 10,
            ..JournalOptions::default()
        },
        write_out_bytes: 64 << 10,
        ..LogOptions::default()
    }
}

/// The only shard of [`BROKER`].
#[inline]
pub fn only_shard(log: ShardLog, pool: BufferPool) -> ShardParts {
    ShardParts {
        id: ShardId::new(0),
        shards: 1,
        broker_id: BROKER,
        incarnation: INCARNATION,
        mesh: Mesh::new(1, 16).remove(0),
        log,
        pool,
        data_dir: "simulated".into(),
        metrics: Rc::default(),
        defaults: Default::default(),
        mailbox_capacity: 64,
        mesh_messages: 16,
        coordinators: Default::default(),
        offsets_topic: OffsetsTopicOptions::from(&BrokerConfig::default()),
        transactions: Default::default(),
    }
}
