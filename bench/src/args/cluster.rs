//! The options of `--verify --cluster`.

use clap::{Args, value_parser};

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Verifying a cluster")]
pub(crate) struct ClusterArgs {
    /// Verify a cluster of so many brokers (3 to 9), each a process, by the history of all sends, polls and
    /// commits; in the end its replicas must be equal. With --brokers: one that somebody else runs and
    /// disturbs. SIGUSR1 ends the load early
    #[arg(long, requires = "verify", value_name = "N", value_parser = value_parser!(u8).range(3..=9))]
    pub(crate) cluster: Option<u8>,

    /// Stop a broker (SIGSTOP) for 0.1 to 10 s, about every so many seconds
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = value_parser!(u64).range(1..=3600))]
    pub(crate) pause_every: Option<u64>,

    /// Cut, close or delay links between brokers for 0.1 to 10 s, in one direction or both
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = value_parser!(u64).range(1..=3600))]
    pub(crate) cut_every: Option<u64>,

    /// Have a broker's disk take no writes for 0.1 to 10 s. Needs root, for a file system of each
    /// broker's own
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = value_parser!(u64).range(1..=3600))]
    pub(crate) stall_every: Option<u64>,

    /// Fill a broker's disk for 0.1 to 10 s. Needs root too
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = value_parser!(u64).range(1..=3600))]
    pub(crate) fill_every: Option<u64>,

    /// Restart one broker after the other (SIGTERM), each so long after the last one was ready
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = value_parser!(u64).range(1..=3600))]
    pub(crate) restart_every: Option<u64>,

    /// Drain a broker and give it its work back; with more than three brokers its replicas move too
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = value_parser!(u64).range(1..=3600))]
    pub(crate) drain_every: Option<u64>,

    /// Stop or kill a broker, damage its folder and start it: a flipped bit, a shortened or removed file, or a
    /// removed partition. Always the same broker, each time so long after it has recovered
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = value_parser!(u64).range(1..=3600))]
    pub(crate) damage_every: Option<u64>,

    /// Stop or kill that broker, put an earlier copy of its folder back and start it
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = value_parser!(u64).range(1..=3600))]
    pub(crate) roll_back_every: Option<u64>,
}
