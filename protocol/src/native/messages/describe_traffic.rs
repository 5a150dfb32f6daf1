//! DescribeTraffic: who uses a shard, and what its produces wait for. A failure is an error frame.

use crate::native::table::fields;
use crate::{BrokerId, PartitionIndex};

fields! {
    /// Has the shard that serves the connection measure its traffic, and then respond.
    #[derive(Copy, Default)]
    #[non_exhaustive]
    pub struct DescribeTrafficRequest: DescribeTrafficRequestArgs {
        /// How long it measures. At most 5,000.
        pub duration_ms: u32,
    }

    /// What happened on one shard while it measured.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct DescribeTrafficResponse: DescribeTrafficResponseArgs {
        /// How long it has measured, in microseconds.
        pub duration_us: u64,
        /// The CPU time of the shard's thread, in microseconds.
        pub cpu_time_us: u64,
        /// How long a request or a completed I/O waits for that thread on average, in microseconds.
        pub delay_us: u64,
        /// The produces to its partitions. A request counts once for each partition.
        pub produces: u64,
        /// The completed fsyncs of its journal.
        pub fsyncs: u64,
        /// Their total time, in microseconds.
        pub fsync_time_us: u64,
        /// The time that produces have waited, by cause.
        pub waits: Vec<ProduceWait>,
        /// The busiest clients that are connected to the shard, and sums over the others.
        pub clients: Vec<ClientTraffic>,
        /// The busiest topics, and a sum over the others.
        pub topics: Vec<TopicTraffic>,
    }

    /// The time that produces have waited for one thing. It is estimated from samples.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct ProduceWait: ProduceWaitArgs {
        /// `shard`, `memory`, `disk`, `follower`, `quota` or `other`. Later versions may add causes.
        pub cause: String,
        /// The follower's broker, if that is the cause.
        pub follower: Option<BrokerId>,
        /// In microseconds, summed over the produces.
        pub time_us: u64,
    }

    /// The traffic of one client. In a sum over several clients, the names that may differ are `None`.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct ClientTraffic: ClientTrafficArgs {
        /// The principal's name. Empty before the login.
        pub user: Option<String>,
        /// Its `client.id`. Long names are cut.
        pub client_id: Option<String>,
        /// Its IP address.
        pub address: Option<String>,
        /// The name and version of its library. Empty if it has not sent them.
        pub software: Option<String>,
        /// Requests of any API. A connection that closes without one counts as one.
        pub requests: u64,
        /// The bytes of the batches that it has sent, also of rejected ones.
        pub produce_bytes: u64,
        /// Those batches. What one request has for one partition counts as one.
        pub produce_batches: u64,
        /// The bytes of the batches that it was sent.
        pub fetch_bytes: u64,
        /// Requests or partitions that were answered with an error.
        pub errors: u64,
        /// For how long quotas have delayed it, in microseconds, summed over its connections.
        pub throttled_us: u64,
    }

    /// The traffic of a topic's partitions.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct TopicTraffic: TopicTrafficArgs {
        /// `None` in the sum over the quietest topics, and those that the client may not describe.
        pub topic: Option<String>,
        /// How many partitions the whole topic has.
        pub partitions: u32,
        /// The bytes of the appended batches.
        pub produce_bytes: u64,
        /// Their records.
        pub produce_records: u64,
        /// The bytes of the batches that were sent to consumers.
        pub fetch_bytes: u64,
        /// The partition to which the most bytes were appended.
        pub busiest_partition: Option<PartitionIndex>,
        /// Those bytes.
        pub busiest_produce_bytes: u64,
    }
}
