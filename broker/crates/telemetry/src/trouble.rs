//! The one list of what can be wrong with a cluster. `/health`, `corelog cluster health`,
//! `corelog cluster describe`, the console and the metric `corelog_findings` report nothing else.
//!
//! A node sends the tools all that its `/health` has, so a new kind needs no change to them.

mod manual;

use std::fmt;

/// Something that is wrong with a node, or with the cluster as that node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    pub kind: TroubleKind,
    /// Names the cause. Bug reports quote it, so it must hold no secret and no record.
    pub message: String,
    /// `None` if the message has the remedy, or the log does.
    pub remedy: Option<String>,
}

impl Trouble {
    pub fn with_remedy(self, remedy: impl Into<String>) -> Self {
        let remedy = Some(remedy.into());
        Self { remedy, ..self }
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.remedy {
            Some(remedy) => write!(f, "{}; {remedy}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

/// How bad a trouble is. The worst sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Impact {
    /// The node does not work. Its probes fail.
    Failed,
    /// An operator should look, but a restart would not help.
    Degraded,
    /// Planned work, or a state that does no harm yet.
    Notice,
}

impl Impact {
    pub fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Degraded => "degraded",
            Self::Notice => "notice",
        }
    }
}

macro_rules! trouble_kinds {
    ($($kind:ident = $name:literal, $impact:ident;)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum TroubleKind {
            $($kind,)+
        }

        impl TroubleKind {
            pub const ALL: &[Self] = &[$(Self::$kind,)+];

            /// Other versions and scripts depend on these names.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)+
                }
            }

            pub fn impact(self) -> Impact {
                match self {
                    $(Self::$kind => Impact::$impact,)+
                }
            }
        }
    };
}

trouble_kinds! {
    // A node finds these in itself.
    ShardSilent = "shard_silent", Failed;
    LogWriteFailed = "log_write_failed", Failed;
    MetadataFailed = "metadata_failed", Failed;
    NotAMember = "not_a_member", Failed;
    Starting = "starting", Degraded;
    DiskFull = "disk_full", Degraded;
    PartitionsUnusable = "partitions_unusable", Degraded;
    CorruptBatches = "corrupt_batches", Degraded;
    RecordsLost = "records_lost", Degraded;
    OtherCluster = "other_cluster", Degraded;
    Certificate = "certificate", Degraded;
    TokenKeys = "token_keys", Degraded;
    AuditEventsLost = "audit_events_lost", Degraded;
    ObjectStore = "object_store", Degraded;

    // The controller finds these for the whole cluster.
    SinglePointOfFailure = "single_point_of_failure", Degraded;
    LimitedRedundancy = "limited_redundancy", Notice;
    Paused = "paused", Notice;

    // Both the nodes and the tools find these.
    NoController = "no_controller", Degraded;
    VoterAway = "voter_away", Degraded;
    BrokerAway = "broker_away", Degraded;
    CannotLead = "cannot_lead", Degraded;
    Clock = "clock", Degraded;
    Offline = "offline", Degraded;
    UnderMinIsr = "under_min_isr", Degraded;
    UnderReplicated = "under_replicated", Degraded;

    // The tools find these in what the cluster describes.
    Unreported = "unreported", Degraded;
    NotServed = "not_served", Degraded;
    NoSoundReplica = "no_sound_replica", Degraded;
    Recovering = "recovering", Degraded;
    Quarantine = "quarantine", Degraded;
    DiskFilling = "disk_filling", Degraded;
    MoveImpossible = "move_impossible", Degraded;
    Unbalanced = "unbalanced", Notice;
    LeaderTransfer = "leader_transfer", Notice;
    Reassignment = "reassignment", Notice;
    IdleThrottle = "idle_throttle", Notice;
    Drained = "drained", Notice;
    Upgrade = "upgrade", Notice;

    // The console finds these in its samples.
    SlowFsyncs = "slow_fsyncs", Degraded;
    StalledReassignment = "stalled_reassignment", Degraded;
    LongTransaction = "long_transaction", Degraded;
    GroupBehind = "group_behind", Degraded;
    GroupIdle = "group_idle", Notice;

    // The console and `corelog mirror status` find these in what the copiers report.
    MirrorStopped = "mirror_stopped", Degraded;
    MirrorStalled = "mirror_stalled", Degraded;
    MirrorIncomplete = "mirror_incomplete", Degraded;

    // A kind of a later version, by its impact.
    OtherFailure = "other_failure", Failed;
    Other = "other", Degraded;
    OtherNotice = "other_notice", Notice;
}

impl TroubleKind {
    /// The kind that a node has named, which may run a later version.
    pub fn from_name(name: &str, impact: &str) -> Self {
        let known = Self::ALL.iter().copied().find(|it| it.name() == name);
        let mut others = [Self::OtherFailure, Self::OtherNotice].into_iter();
        let other = others.find(|it| it.impact().name() == impact);
        known.or(other).unwrap_or(Self::Other)
    }

    pub fn because(self, message: impl Into<String>) -> Trouble {
        Trouble {
            kind: self,
            message: message.into(),
            remedy: None,
        }
    }

    pub fn is_failure(self) -> bool {
        self.impact() == Impact::Failed
    }

    /// Whether the metadata or the heartbeats show it. One lost broker causes several such
    /// troubles on every node.
    pub fn is_cluster_state(self) -> bool {
        matches!(
            self,
            Self::NoController
                | Self::VoterAway
                | Self::BrokerAway
                | Self::CannotLead
                | Self::Clock
                | Self::Offline
                | Self::UnderMinIsr
                | Self::UnderReplicated
        )
    }
}
