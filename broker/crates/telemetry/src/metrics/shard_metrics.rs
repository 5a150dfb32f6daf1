//! The metrics that every shard keeps, and their snapshot.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_protocol::ShardId;

use super::{Counter, Gauge, HistogramSnapshot, LabeledCounter, RequestKind, RequestTimes};

/// Declares a struct of metrics. Each field's name and doc comment become the Prometheus name and
/// help text.
macro_rules! shard_metrics {
    (
        $(#[$meta:meta])*
        pub struct $name:ident { $($other_fields:tt)* }
        counters { $($(#[doc = $counter_doc:literal])+ $counter:ident;)* }
        gauges { $($(#[doc = $gauge_doc:literal])+ $gauge:ident;)* }
        labeled { $($(#[doc = $labeled_doc:literal])+ $labeled:ident by $label:ident;)* }
    ) => {
        $(#[$meta])*
        #[derive(Default, Debug)]
        pub struct $name {
            $($(#[doc = $counter_doc])+ pub $counter: Counter,)*
            $($(#[doc = $gauge_doc])+ pub $gauge: Gauge,)*
            $($(#[doc = $labeled_doc])+ pub $labeled: LabeledCounter,)*
            $($other_fields)*
        }

        impl $name {
            fn add_to(&self, snapshot: &mut ShardSnapshot) {
                snapshot.counters.append(&mut vec![$(
                    (stringify!($counter), concat!($($counter_doc),+).trim_ascii(), self.$counter.get()),
                )*]);
                snapshot.gauges.append(&mut vec![$(
                    (stringify!($gauge), concat!($($gauge_doc),+).trim_ascii(), self.$gauge.get()),
                )*]);
                snapshot.labeled.append(&mut vec![$(
                    LabeledSnapshot {
                        name: stringify!($labeled),
                        help: concat!($($labeled_doc),+).trim_ascii(),
                        label: stringify!($label),
                        values: self.$labeled.snapshot(),
                    },
                )*]);
            }
        }
    };
}

shard_metrics! {
    /// One shard's metrics, shared within the shard by `Rc`.
    pub struct ShardMetrics {
        /// How long requests take.
        pub request_times: RequestTimes,
    }
    counters {
        /// Produce requests.
        produce_requests;
        /// Bytes of record batches appended.
        produce_bytes;
        /// Records appended.
        produce_records;
        /// Produces that were in the log already: an idempotent producer tried again.
        produce_retries;
        /// Fetch requests, subscriptions' reads included.
        fetch_requests;
        /// Bytes of record batches sent to readers.
        fetch_bytes;
        /// Records sent to readers. Those that compaction removed count among them.
        fetch_records;
        /// Requests forwarded to the shard that owns the partition.
        mesh_hops;
        /// Messages sent to other shards.
        mesh_messages;
        /// Times that a partition's segments were looked at for what may go.
        retention_checks;
        /// Heartbeats of members of groups.
        group_heartbeats;
        /// Times that a group shared its partitions anew.
        group_rebalances;
        /// Members of groups that were put out because they fell silent or gave up nothing in time.
        group_members_fenced;
        /// Offsets committed.
        offset_commits;
        /// Committed offsets that expired, or whose topic was deleted.
        offsets_expired;
        /// Times that the groups of a partition were read from its log.
        group_loads;
        /// Transactions committed.
        transactions_committed;
        /// Transactions that their coordinator aborted, at their producer's wish or not.
        transactions_aborted;
        /// Transactions aborted because they were open for longer than transaction.timeout.ms.
        transactions_timed_out;
        /// Transactions aborted because another producer took their transactional id over.
        transactions_fenced;
        /// Transactions that were open in a partition and that no coordinator knew, and were aborted.
        transactions_hanging_aborted;
        /// Times that the transactional ids of a partition were read from its log.
        transaction_loads;
        /// Bytes of record batches sent to followers.
        replication_sent_bytes;
        /// Bytes of record batches received from leaders.
        replication_received_bytes;
        /// Frames sent to followers and to leaders.
        replication_frames;
        /// Streams from a leader that broke or fell silent.
        replication_streams_broken;
        /// Times that batches from a leader were damaged, and were not copied.
        replication_damaged_shares;
        /// Records that followers cut off their logs because the leader has others.
        truncated_records;
        /// Replicas that could not be trusted, and were quarantined to be replicated again.
        replicas_set_aside;
        /// Time that clients were held back for exceeding their quotas.
        throttled_seconds;
        /// Events that are missing from the audit log.
        audit_lost;
        /// Connections accepted.
        connections_accepted;
        /// Connections handed to the shard that their Hello asked for.
        connections_handed_off;
        /// Connections closed because they were silent for too long.
        connections_idle_closed;
    }
    gauges {
        /// Connections open now.
        connections;
        /// Client connections without TLS and without SASL.
        insecure_connections;
        /// Subscriptions open now.
        subscriptions;
        /// Bytes of frames being received or carried out.
        receive_bytes;
        /// Partitions that this shard owns.
        partitions;
    }
    labeled {
        /// Connections closed at once, by reason.
        connections_rejected by reason;
        /// Operations without a right, also those that the ACL mode `report` lets pass.
        denied by operation;
        /// Successful logins and re-authentications, by mechanism.
        logins by mechanism;
        /// Failed logins and re-authentications, by mechanism.
        logins_failed by mechanism;
        /// Frames that broke the protocol, by reason.
        bad_frames by reason;
        /// Requests or partitions answered with an error, by Kafka's name of the error.
        request_errors by error;
    }
}

shard_metrics! {
    /// The metrics that came after the release of [`ShardMetrics`], which can gain no field.
    #[non_exhaustive]
    pub struct AddedMetrics {}
    counters {}
    gauges {
        /// Requests that wait for the memory in which they are received.
        requests_waiting_for_memory;
        /// Produces that a quota delays now.
        produces_throttled;
    }
    labeled {}
}

impl ShardMetrics {
    #[doc(hidden)]
    #[inline]
    pub fn added(&self) -> &AddedMetrics {
        &self.request_times.added
    }

    /// Returns the current values. The caller adds those of the log, the buffer pool and the
    /// machine.
    pub fn snapshot(&self, shard: ShardId) -> ShardSnapshot {
        let mut snapshot = ShardSnapshot {
            shard,
            counters: Vec::new(),
            gauges: Vec::new(),
            labeled: Vec::new(),
            histograms: Vec::new(),
            request_times: self.request_times.snapshot(),
            cpu_time: Duration::ZERO,
            unusable_partitions: 0,
            short_of_room: false,
            failure: None,
        };
        self.add_to(&mut snapshot);
        self.added().add_to(&mut snapshot);
        snapshot
    }
}

/// A snapshot of one shard's metrics. Plain data that can be sent to another thread.
#[derive(Clone, PartialEq, Debug)]
pub struct ShardSnapshot {
    pub shard: ShardId,
    /// Name (without `corelog_` and `_total`), help text, value.
    pub counters: Vec<(&'static str, &'static str, u64)>,
    /// Name (without `corelog_`), help text, value.
    pub gauges: Vec<(&'static str, &'static str, u64)>,
    pub labeled: Vec<LabeledSnapshot>,
    /// Name (without `corelog_`), help text, observations in seconds.
    pub histograms: Vec<(&'static str, &'static str, HistogramSnapshot)>,
    pub request_times: Vec<(RequestKind, HistogramSnapshot)>,
    /// CPU time used by the shard's thread.
    pub cpu_time: Duration,
    /// Partitions that are not served because their files cannot be trusted or opened.
    pub unusable_partitions: u64,
    /// Appends are rejected because the disk is full.
    pub short_of_room: bool,
    /// The error that has stopped this shard's writes, if any.
    pub failure: Option<String>,
}

/// A family of counters that differ in one label.
#[derive(Clone, PartialEq, Debug)]
pub struct LabeledSnapshot {
    pub name: &'static str,
    pub help: &'static str,
    pub label: &'static str,
    pub values: BTreeMap<&'static str, u64>,
}
