//! The flags that a verification takes. `corelog-bench --help` explains them.

use std::path::PathBuf;

use clap::{Args, value_parser};
use corelog_protocol::{Acks, Durability};
use corelog_testbed::cores::CoreChoice;
use corelog_testbed::duration::seconds;
use corelog_testbed::quantity::ByteSize;

/// Each field is the flag of that name. `None` takes the default.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// What `--version` prints.
    pub version: &'static str,
    pub transactions: bool,
    pub streams: bool,
    /// `bootstrap.servers` of external brokers.
    pub brokers: Option<String>,
    pub acks: Option<Acks>,
    pub partitions: Option<i32>,
    pub producers: Option<u16>,
    pub group: Option<u16>,
    pub keys: u32,
    pub rate: Option<u64>,
    pub record_size: Option<ByteSize>,
    pub durability: Option<Durability>,
    pub duration_s: u64,
    pub kill_every: Option<u64>,
    pub churn_every: Option<u64>,
    pub seed: Option<u64>,
    pub cores: Option<CoreChoice>,
    pub client_cores: Option<CoreChoice>,
    pub data_dir: PathBuf,
    pub of_cluster: ClusterArgs,
}

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Verifying a cluster")]
pub struct ClusterArgs {
    /// Verify a cluster of N broker processes (3 to 9) against the history of all sends, polls and
    /// commits, then compare its replicas. With --brokers: verify an external cluster, without
    /// injecting faults. SIGUSR1 ends the load early
    #[arg(long, requires = "verify", value_name = "N", value_parser = value_parser!(u8).range(3..=9))]
    pub cluster: Option<u8>,

    /// Pause a broker (SIGSTOP) for 0.1 to 10 s at about this interval
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub pause_every: Option<u64>,

    /// Cut, close or delay links between brokers for 0.1 to 10 s, in one direction or both
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub cut_every: Option<u64>,

    /// Block writes to a broker's disk for 0.1 to 10 s. Needs root, to mount a file system per
    /// broker
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub stall_every: Option<u64>,

    /// Fill a broker's disk for 0.1 to 10 s. Needs root too
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub fill_every: Option<u64>,

    /// Do a rolling restart with clean stops, waiting this long after each broker is ready
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub restart_every: Option<u64>,

    /// Drain and undrain a broker; with more than three brokers its replicas move too
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub drain_every: Option<u64>,

    /// Stop or kill a broker, corrupt its data directory and restart it: a flipped bit, a truncated
    /// or removed file, or a removed partition. Always the same broker, this long after its last
    /// recovery
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub damage_every: Option<u64>,

    /// Stop or kill that broker, restore an earlier copy of its data directory and restart it
    #[arg(long, requires = "cluster", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub roll_back_every: Option<u64>,

    /// Verify a tiered topic, on an S3 server that the run starts on loopback: SeaweedFS, by way of
    /// python3. Implies --kill-every 5 and --pause-store-every 10, unless given
    #[arg(long, requires = "cluster", conflicts_with_all = ["brokers", "streams"])]
    pub tiered: bool,

    /// SeaweedFS's program. Default: `weed` on PATH
    #[arg(long, requires = "tiered", value_name = "FILE")]
    pub weed: Option<PathBuf>,

    /// Pause the S3 server (SIGSTOP) for 0.1 to 10 s at about this interval
    #[arg(long, requires = "tiered", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub pause_store_every: Option<u64>,
}
