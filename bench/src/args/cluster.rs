//! The options of `--verify --cluster`.

use clap::{Args, value_parser};

use super::duration::seconds;

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Verifying a cluster")]
pub(crate) struct ClusterArgs {
    /// Verify a cluster of N broker processes (3 to 9) against the history of all sends, polls and
    /// commits, then compare its replicas. With --brokers: verify an external cluster, without
    /// injecting faults. SIGUSR1 ends the load early
    #[arg(long, requires = "verify", value_name = "N", value_parser = value_parser!(u8).range(3..=9))]
    pub(crate) cluster: Option<u8>,

    /// Pause a broker (SIGSTOP) for 0.1 to 10 s at about this interval
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub(crate) pause_every: Option<u64>,

    /// Cut, close or delay links between brokers for 0.1 to 10 s, in one direction or both
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub(crate) cut_every: Option<u64>,

    /// Block writes to a broker's disk for 0.1 to 10 s. Needs root, to mount a file system per
    /// broker
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub(crate) stall_every: Option<u64>,

    /// Fill a broker's disk for 0.1 to 10 s. Needs root too
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub(crate) fill_every: Option<u64>,

    /// Do a rolling restart (SIGTERM), waiting this long after each broker is ready
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub(crate) restart_every: Option<u64>,

    /// Drain and undrain a broker; with more than three brokers its replicas move too
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub(crate) drain_every: Option<u64>,

    /// Stop or kill a broker, corrupt its data directory and restart it: a flipped bit, a truncated
    /// or removed file, or a removed partition. Always the same broker, this long after its last
    /// recovery
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub(crate) damage_every: Option<u64>,

    /// Stop or kill that broker, restore an earlier copy of its data directory and restart it
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub(crate) roll_back_every: Option<u64>,
}
