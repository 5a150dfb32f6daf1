//! The command line of `corelog transaction`.

use std::time::Duration;

use clap::{Args, Subcommand};

use super::STATES;
use crate::duration::duration;
use crate::group::arguments::Scope;

#[derive(Debug, Subcommand)]
pub(crate) enum TransactionCommand {
    /// List transactional ids and the state of their latest transactions.
    List(ListArguments),
    /// Show the latest transaction of transactional ids: its producer, its start, its partitions.
    Describe {
        /// The transactional ids.
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
    },
    /// Show each partition's producers and the start offsets of their open transactions.
    DescribeProducers {
        /// Topics, or some of their partitions as in `orders:0,2`.
        #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
        topics: Vec<Scope>,
    },
    /// Find transactions that are open in a partition and that no coordinator will complete.
    ///
    /// A hanging transaction blocks `read_committed` consumers.
    FindHanging {
        /// Topics, or some of their partitions as in `orders:0,2` [default: all, including internal
        /// topics].
        #[arg(value_name = "TOPIC[:PARTITIONS]")]
        topics: Vec<Scope>,
    },
    /// Abort an open transaction, by transactional id or by its start offset in a partition.
    ///
    /// A transaction known to its coordinator is aborted in all its partitions. A hanging
    /// transaction is aborted only in the given partition.
    Abort(AbortArguments),
}

#[derive(Debug, Args)]
pub(crate) struct ListArguments {
    /// Only ids in this state. May be repeated.
    #[arg(long, value_parser = STATES.map(|(name, _)| name))]
    pub(crate) state: Vec<String>,
    /// Only the id of this producer. May be repeated.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i64).range(0..))]
    pub(crate) producer_id: Vec<i64>,
    /// Only ids whose transaction has been open for longer than this, as in `90s` or `PT5M`.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) open_for: Option<Duration>,
    /// Only ids that this regular expression matches as a whole.
    #[arg(long, value_name = "REGEX")]
    pub(crate) pattern: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct AbortArguments {
    /// The transactional id.
    #[arg(required_unless_present = "topic", conflicts_with_all = ["topic", "partition", "start_offset"])]
    pub(crate) id: Option<String>,
    /// The topic.
    #[arg(long, requires_all = ["partition", "start_offset"])]
    pub(crate) topic: Option<String>,
    /// The partition.
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) partition: Option<i32>,
    /// The transaction's first offset there, as `find-hanging` and `describe-producers` show it.
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    pub(crate) start_offset: Option<i64>,
}
