//! Share groups on the data path (KIP-932): sessions, record locks, and the writes of their state.
//!
//! A share-partition lives on the shard that leads its partition, for one leader epoch, and only
//! while sessions use it. [`corelog_coordinator::share`] makes its decisions. Its durable state is
//! a committed offset of the group.
//!
//! **Invariant:** an acknowledgement succeeds only after a write that holds it is durable. Nothing
//! is rolled back: a share-partition whose write fails is unloaded.
//!
//! | file | runs on | contents |
//! |---|---|---|
//! | `request` | the connection's shard | what a listener passes and gets |
//! | `session` | the connection's shard | a member's partitions; routes acknowledgements |
//! | `fetch` | the connection's shard | waits for records, and asks the shards in turn |
//! | `reports` | both | tells a session which partitions to ask |
//! | `message` | both | the messages between shards |
//! | `leader` | the leading shard | one loaded share-partition, and its lock timer |
//! | `attachments` | the leading shard | its sessions, and whose turn it is |
//! | `acquire`, `batches` | the leading shard | reads records, and then locks them |
//! | `extracts` | the leading shard | copies a few records out of large batches |
//! | `acknowledge` | the leading shard | applies acknowledgements, and waits for their write |
//! | `storing`, `calls` | the leading shard | loads and writes the state at the coordinator |
//! | `dead_letters` | the leading shard | appends to the dead-letter topic |
//! | `subscribing` | the connection's shard | stores where a new subscription starts |
//! | `lag` | any | finds the ends of logs on all brokers |
//! | `limits`, `metrics` | any | bounds sessions and memory; counts |

mod acknowledge;
mod acquire;
mod attachments;
mod batches;
mod calls;
mod dead_letters;
mod extracts;
mod fetch;
mod lag;
mod leader;
mod limits;
mod message;
mod metrics;
mod reports;
mod request;
mod session;
mod storing;
mod subscribing;
#[cfg(test)]
mod tests;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use corelog_config::{BrokerConfig, ShareGroupConfig, ShareGroupRules};
use corelog_metadata::{MetadataImage, SettingsOwner};
use corelog_runtime::Semaphore;
use corelog_types::{GroupId, TopicPartition};

pub(crate) use calls::{CALL_KINDS, handle_call};
pub use lag::LogOffsets;
pub use limits::{SessionPermit, ShareSessionCounts};
pub(crate) use message::ShareMessage;
pub use request::{AcquiredRecords, ShareFetchParams, ShareOutcome, ShareResponse};
pub use session::ShareSession;

use crate::Shard;
use calls::QueuedWrites;
use leader::SharePartitionLeader;
use limits::ShareMemory;
use metrics::ShareMetrics;

type GroupLeaders = BTreeMap<TopicPartition, Rc<SharePartitionLeader>>;

/// What one shard keeps for all share groups.
pub(crate) struct ShareGroups {
    broker: OnceCell<BrokerContext>,
    last_session_number: Cell<u64>,
    leaders: RefCell<BTreeMap<GroupId, GroupLeaders>>,
    queued_writes: QueuedWrites,
    memory: ShareMemory,
    metrics: ShareMetrics,
}

/// What is the same on all shards.
#[derive(Default)]
struct BrokerContext {
    config: Arc<BrokerConfig>,
    rules: ShareGroupRules,
    counts: Arc<ShareSessionCounts>,
}

impl Shard {
    /// Must precede [`Shard::serve`]. All shards of a broker get the same `counts`.
    pub fn configure_share_groups(
        &self,
        config: Arc<BrokerConfig>,
        counts: Arc<ShareSessionCounts>,
    ) {
        self.0.share_groups.broker.get_or_init(|| BrokerContext {
            rules: ShareGroupRules::of_broker(&config),
            config,
            counts,
        });
    }
}

impl ShareGroups {
    /// `session_memory` is the shard's memory for fetch sessions, all of it free.
    pub(crate) fn new(session_memory: &Semaphore) -> Self {
        Self {
            broker: OnceCell::new(),
            last_session_number: Cell::new(0),
            leaders: RefCell::default(),
            queued_writes: QueuedWrites::default(),
            memory: ShareMemory::new(session_memory),
            metrics: ShareMetrics::default(),
        }
    }

    fn broker(&self) -> &BrokerContext {
        self.broker.get_or_init(BrokerContext::default)
    }

    fn config_of(&self, group: &GroupId, image: &MetadataImage) -> ShareGroupConfig {
        let owner = SettingsOwner::Group(group.as_str().to_owned());
        self.broker().rules.of_group(image.settings(&owner))
    }

    fn leader(&self, group: &GroupId, id: TopicPartition) -> Option<Rc<SharePartitionLeader>> {
        self.leaders.borrow().get(group)?.get(&id).cloned()
    }
}
