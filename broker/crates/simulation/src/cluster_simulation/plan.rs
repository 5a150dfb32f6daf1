//! The cluster topology, workload and broker configuration of a run, drawn from the seed.

use std::cell::Cell;
use std::net::IpAddr;
use std::ops::Range;
use std::time::Duration;

use corelog_config::{BrokerConfig, ByteSize, ConfigLayers};
use corelog_protocol::BrokerId;

use super::finite_disks::{Incident, Remedy, Story};
use super::no_harm::Setup;
use super::random::{draw, once_in, pick};
use super::share_groups::ShareSettings;

pub(super) const PORT: u16 = 9190;
pub(super) const KAFKA_PORT: u16 = 9092;
/// See [`super::following::relay`].
pub(super) const RELAY_PORT: u16 = 9191;
/// The number of racks.
const ZONES: usize = 3;

/// Few shards are more likely, because each one adds to the time that a seed takes.
const UP_TO_EIGHT_SHARDS: &[u16] = &[1, 1, 1, 2, 2, 2, 2, 2, 2, 3, 3, 4, 5, 6, 7, 8];

/// Nodes are counted from 0, their ids from 1.
pub(super) type Node = usize;

pub(super) fn id_of(node: Node) -> BrokerId {
    BrokerId::new(node as i32 + 1)
}

pub(super) fn node_of(broker: BrokerId) -> Node {
    broker.get() as usize - 1
}

pub(super) fn rack_of(node: Node) -> String {
    format!("rack-{}", node % ZONES)
}

/// The steps of a change of `cluster.secret`.
#[derive(Clone, Copy, Debug)]
pub(super) enum Secrets {
    Old,
    NewAndPrevious,
    New,
}

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) nodes: usize,
    /// Each startup picks one of these.
    pub(super) shard_counts: &'static [u16],
    /// The first node starts standalone, and the others join during the run.
    pub(super) grows: bool,
    /// The nodes that form the cluster. The others join it, and are not in these nodes' lists.
    pub(super) founders: usize,
    /// The dedicated controllers.
    pub(super) dedicated: Range<Node>,
    /// No faults: brokers are only drained and restarted, one after the other.
    pub(super) is_planned_only: bool,
    /// An operator moves replicas and leaders.
    pub(super) has_moves: bool,
    /// See [`super::shard_moves`].
    pub(super) moves_shards: bool,
    /// Faults begin before the cluster has formed.
    pub(super) has_early_faults: bool,
    /// One disk may be lost. At least three voters are kept, so that the quorum survives it.
    pub(super) loses_a_disk: bool,
    /// The number of disks to [corrupt](super::disk_corruption). If not zero, the run uses
    /// [`super::bad_disks`].
    pub(super) bad_disks: usize,
    /// Rounds of corruption. With zero, a running broker loses files and the test does not restart
    /// it.
    pub(super) rounds: usize,
    /// How long faults go on.
    pub(super) length: Duration,
    /// See [`super::random::set_pace`].
    pub(super) pace: u64,
    /// The first node is the only voter, and the only replica of the internal topics.
    has_one_voter: bool,
    /// Nodes reach each other through [relays](super::following::relay).
    pub(super) has_relays: bool,
    /// Runs the liveness scenario in [`super::progress`].
    pub(super) checks_progress: bool,
    /// Runs [`super::consumers`], and opens Kafka's port for them.
    pub(super) has_consumers: bool,
    /// Records stay in memory despite [`super::overrides`].
    pub(super) has_long_tails: bool,
    /// `shard.memory.bytes`
    pub(super) memory: ByteSize,
    has_secret: bool,
    /// For the processes that start from now on.
    pub(super) secrets: Cell<Secrets>,
    /// Clients may log in with SCRAM.
    has_sasl: bool,
    pub(super) session_ms: u64,
    lag_ms: u64,
    /// How long a starting voter waits for absent ones. With a bad disk, it must exceed every
    /// outage.
    restart_ms: u64,
    offsets_partitions: u32,
    pub(super) has_racks: bool,
    rebalances_leaders: bool,
    /// The controller moves replicas by itself. Other runs expect them to stay where they are put.
    balances: bool,
    snapshot_interval: ByteSize,
    /// Expired records and offsets are looked for every second.
    expires_promptly: bool,
    /// The scrub reads everything twice a second.
    scrubs_promptly: bool,
    /// Uses the settings of [`super::finite_disks`].
    has_finite_disks: bool,
    /// Its probes take a tenth of a quiet run's steps.
    detects_outliers: bool,
    /// The zones and settings of [`super::no_harm`].
    setup: Option<Setup>,
    pub(super) share_settings: Option<ShareSettings>,
}

impl Plan {
    pub(super) fn cluster() -> Self {
        let grows = once_in(5);
        let controller = draw(u64::from(grows)..3) as Node;
        Self {
            nodes: pick(&[3, 3, 3, 4, 4, 5]),
            shard_counts: &[1, 1, 2],
            grows,
            founders: usize::MAX,
            dedicated: controller..controller + usize::from(once_in(5)),
            is_planned_only: false,
            has_moves: once_in(2),
            moves_shards: false,
            has_early_faults: once_in(5),
            loses_a_disk: once_in(3),
            bad_disks: 0,
            rounds: 0,
            length: Duration::from_millis(draw(1_500..4_000)),
            pace: 1,
            has_one_voter: false,
            has_relays: false,
            checks_progress: false,
            has_consumers: false,
            has_long_tails: false,
            memory: ByteSize::mib(256),
            // Without `cluster.nodes`, a broker can authenticate peers only by the secret.
            has_secret: grows || once_in(2),
            secrets: Cell::new(Secrets::Old),
            has_sasl: false,
            session_ms: pick(&[1_000, 1_000, 3_000]),
            lag_ms: pick(&[300, 300, 1_500]),
            restart_ms: pick(&[0, 300, 300, 2_000]),
            offsets_partitions: pick(&[1, 3]),
            has_racks: once_in(3),
            rebalances_leaders: once_in(3),
            balances: false,
            snapshot_interval: ByteSize::kib(pick(&[16, 64, 1_024])),
            expires_promptly: false,
            scrubs_promptly: false,
            has_finite_disks: false,
            detects_outliers: true,
            setup: None,
            share_settings: None,
        }
    }

    /// For [`super::clients::security`].
    pub(super) fn security() -> Self {
        Self {
            grows: false,
            has_early_faults: false,
            loses_a_disk: false,
            has_secret: true,
            has_sasl: true,
            length: Duration::from_millis(draw(1_000..2_000)),
            ..Self::cluster()
        }
    }

    pub(super) fn planned_only() -> Self {
        Self {
            nodes: pick(&[3, 4]),
            grows: false,
            dedicated: 0..0,
            is_planned_only: true,
            has_moves: true,
            has_early_faults: false,
            loses_a_disk: false,
            session_ms: 3_000,
            lag_ms: 5_000,
            ..Self::cluster()
        }
    }

    /// For scripted scenarios: three brokers, and three dedicated controllers that broker faults do
    /// not affect.
    pub(super) fn dedicated_controllers() -> Self {
        Self {
            nodes: 6,
            dedicated: 0..3,
            ..Self::combined_nodes()
        }
    }

    /// For scripted scenarios: three brokers that are also the voters.
    pub(super) fn combined_nodes() -> Self {
        Self {
            nodes: 3,
            is_planned_only: false,
            has_moves: false,
            session_ms: 1_000,
            lag_ms: 300,
            restart_ms: 300,
            offsets_partitions: 1,
            has_racks: false,
            rebalances_leaders: false,
            ..Self::planned_only()
        }
    }

    /// For [`super::following`].
    pub(super) fn following(has_relays: bool) -> Self {
        Self {
            nodes: pick(&[3, 3, 4]),
            shard_counts: &[1],
            length: Duration::from_secs(1),
            pace: 10,
            has_one_voter: true,
            has_relays,
            has_secret: false,
            session_ms: 40,
            lag_ms: pick(&[40, 40, 150]),
            // For reads from followers.
            has_racks: true,
            snapshot_interval: ByteSize::mib(1),
            detects_outliers: false,
            ..Self::combined_nodes()
        }
    }

    pub(super) fn one_bad_disk() -> Self {
        Self {
            nodes: pick(&[3, 3, 3, 4]),
            bad_disks: 1,
            rounds: pick(&[1, 1, 2, 2, 3]),
            restart_ms: 10_000,
            // For reads from followers.
            has_racks: true,
            rebalances_leaders: once_in(2),
            ..Self::combined_nodes()
        }
    }

    pub(super) fn files_lost_while_running() -> Self {
        Self {
            rounds: 0,
            ..Self::one_bad_disk()
        }
    }

    pub(super) fn several_bad_disks() -> Self {
        Self {
            nodes: 3,
            bad_disks: pick(&[2, 3, 3]),
            ..Self::one_bad_disk()
        }
    }

    /// For [`super::bit_rot`].
    pub(super) fn bit_rot() -> Self {
        Self {
            scrubs_promptly: true,
            // For reads from followers.
            has_racks: true,
            ..Self::combined_nodes()
        }
    }

    /// For [`super::complete_replicas`]. Most runs have no scrub, which could hide a fault.
    pub(super) fn complete_replicas(needs_scrub: bool) -> Self {
        Self {
            shard_counts: &[1, 1, 1, 2, 2, 3],
            has_secret: true,
            scrubs_promptly: needs_scrub || once_in(4),
            detects_outliers: false,
            ..Self::bit_rot()
        }
    }

    /// Only the scrub causes a snapshot of the metadata.
    pub(super) fn metadata_rot() -> Self {
        Self {
            snapshot_interval: ByteSize::gib(1),
            ..Self::bit_rot()
        }
    }

    /// Uses the default timeouts, because the broker's hard-coded ones are tuned to them.
    pub(super) fn progress() -> Self {
        Self {
            checks_progress: true,
            memory: ByteSize::mib(pick(&[16, 16, 16, 24, 256, 1 << 20])),
            session_ms: 3_000,
            lag_ms: 5_000,
            rebalances_leaders: once_in(2),
            ..Self::combined_nodes()
        }
    }

    pub(super) fn progress_with_consumers() -> Self {
        Self {
            shard_counts: UP_TO_EIGHT_SHARDS,
            has_consumers: true,
            ..Self::progress()
        }
    }

    /// For [`super::half_dead`].
    pub(super) fn half_dead<const NODES: usize>() -> Self {
        Self {
            nodes: NODES,
            // The same at each start: a nearly full disk has no space for another journal.
            shard_counts: if once_in(8) { &[2] } else { &[1] },
            memory: ByteSize::mib(256),
            restart_ms: 10_000,
            rebalances_leaders: true,
            expires_promptly: true,
            ..Self::progress()
        }
    }

    /// With Kafka's lag time, followers that are far behind stay electable.
    pub(super) fn lagging_followers() -> Self {
        Self {
            lag_ms: 30_000,
            ..Self::half_dead::<3>()
        }
    }

    /// For [`super::self_care`].
    pub(super) fn self_care() -> Self {
        Self {
            nodes: pick(&[4, 4, 5]),
            founders: 3,
            // The same at each start: a nearly full disk has no space for another journal.
            shard_counts: if once_in(4) { &[2] } else { &[1] },
            has_secret: true,
            has_racks: once_in(3),
            rebalances_leaders: true,
            balances: true,
            scrubs_promptly: true,
            ..Self::combined_nodes()
        }
    }

    /// For [`super::no_harm`]. `is_automatic` is the value of every switch for automatic actions.
    pub(super) fn no_harm(setup: Setup, is_automatic: bool) -> Self {
        Self {
            nodes: setup.zones.len(),
            shard_counts: setup.shard_counts,
            has_secret: false,
            session_ms: setup.session_ms,
            lag_ms: setup.lag_ms,
            snapshot_interval: ByteSize::mib(1),
            rebalances_leaders: is_automatic,
            balances: is_automatic,
            detects_outliers: is_automatic,
            setup: Some(setup),
            ..Self::combined_nodes()
        }
    }

    /// For [`super::finite_disks`].
    pub(super) fn finite_disks(story: Story) -> Self {
        let founders = story.draw_founders();
        let adds_brokers = story == Story::Full(Remedy::MoreBrokers);
        let is_outage = matches!(
            story,
            Story::Tight(Incident::ZoneOutage | Incident::BrokerOutage)
        );
        Self {
            nodes: founders + if adds_brokers { ZONES } else { 0 },
            founders,
            // The same at each start: a full disk has no space for another journal.
            shard_counts: pick(&[&[1], &[1], &[1], &[1], &[2], &[2], &[3]]),
            has_secret: founders > 1,
            has_racks: story == Story::Tight(Incident::ZoneOutage) || once_in(2),
            rebalances_leaders: once_in(2),
            balances: adds_brokers || is_outage || once_in(2),
            has_finite_disks: true,
            detects_outliers: once_in(4),
            ..Self::combined_nodes()
        }
    }

    /// For [`super::tiered`].
    pub(super) fn tiered() -> Self {
        Self {
            grows: false,
            has_early_faults: false,
            length: Duration::from_millis(draw(2_500..5_000)),
            ..Self::cluster()
        }
    }

    /// For [`super::mirrors`].
    pub(super) fn mirrors() -> Self {
        let plan = if once_in(8) {
            Self::single_broker()
        } else {
            Self::cluster()
        };
        Self {
            nodes: plan.nodes.min(pick(&[3, 3, 4])),
            grows: false,
            length: Duration::from_millis(draw(1_500..3_000)),
            session_ms: 1_000,
            offsets_partitions: 1,
            detects_outliers: false,
            ..plan
        }
    }

    /// For [`super::bucket`].
    pub(super) fn bucket(nodes: usize) -> Self {
        Self {
            nodes,
            shard_counts: if once_in(8) { &[1, 2] } else { &[1] },
            has_secret: nodes > 1,
            session_ms: if nodes > 1 { 1_000 } else { 3_000 },
            lag_ms: 1_500,
            detects_outliers: false,
            ..Self::combined_nodes()
        }
    }

    /// For [`super::stalled_consumers`].
    pub(super) fn stalled_consumers(nodes: usize, scrubs_promptly: bool) -> Self {
        Self {
            shard_counts: if nodes > 1 { &[1, 1, 2] } else { &[1, 2, 3] },
            has_consumers: true,
            has_long_tails: once_in(2),
            scrubs_promptly,
            ..Self::bucket(nodes)
        }
    }

    /// For [`super::share_groups`]. Small clusters and short runs, so that a seed is cheap.
    pub(super) fn share_groups() -> Self {
        let plan = match once_in(6) {
            true => Self {
                shard_counts: &[1, 2, 3, 4],
                ..Self::single_broker()
            },
            false => Self {
                nodes: 3,
                shard_counts: &[1, 1, 1, 2],
                dedicated: 0..0,
                has_moves: once_in(3),
                loses_a_disk: once_in(8),
                ..Self::tiered()
            },
        };
        Self {
            has_early_faults: false,
            length: Duration::from_millis(draw(1_200..2_500)),
            session_ms: 1_000,
            offsets_partitions: 1,
            detects_outliers: false,
            ..plan
        }
    }

    pub(super) fn with_share_group(self, settings: ShareSettings) -> Self {
        Self {
            has_consumers: true,
            share_settings: Some(settings),
            ..self
        }
    }

    pub(super) fn prompt_expiry() -> Self {
        Self {
            expires_promptly: true,
            ..Self::combined_nodes()
        }
    }

    pub(super) fn least_memory() -> Self {
        Self {
            memory: ByteSize::mib(16),
            ..Self::progress()
        }
    }

    pub(super) fn single_broker() -> Self {
        Self {
            nodes: 1,
            grows: false,
            dedicated: 0..0,
            has_moves: false,
            loses_a_disk: false,
            has_secret: false,
            ..Self::cluster()
        }
    }

    /// For [`super::exactly_once`].
    pub(super) fn exactly_once() -> Self {
        Self {
            shard_counts: UP_TO_EIGHT_SHARDS,
            has_consumers: true,
            session_ms: 3_000,
            lag_ms: 5_000,
            restart_ms: 0,
            rebalances_leaders: false,
            ..Self::single_broker()
        }
    }

    /// `socket.request.max.bytes`: its default, or the most that the memory allows.
    pub(super) fn largest_request(&self) -> ByteSize {
        let half = ByteSize::bytes(self.memory.get() / 2);
        BrokerConfig::default().socket_request_max_bytes.min(half)
    }

    /// A node's configuration. An empty `list` makes it a standalone broker.
    pub(super) fn config(&self, node: Node, address: IpAddr, list: &[IpAddr]) -> BrokerConfig {
        let listed = list.iter().enumerate();
        let port = if self.has_relays { RELAY_PORT } else { PORT };
        let listed = listed.map(|(node, address)| format!("{}@{address}:{port}", id_of(node)));
        let kafka_listen = self
            .has_consumers
            .then(|| format!("{address}:{KAFKA_PORT}"));
        let mut settings = vec![
            ("broker.id", id_of(node).to_string()),
            ("listen", format!("{address}:{PORT}")),
            ("kafka.listen", kafka_listen.unwrap_or_default()),
            (
                "controller.quorum.restart.timeout.ms",
                self.restart_ms.to_string(),
            ),
            (
                "auto.leader.rebalance.enable",
                self.rebalances_leaders.to_string(),
            ),
        ];
        if self.has_racks {
            // Without an operator, two founders share a rack, so that a later node adds one.
            let place = node.saturating_sub(usize::from(self.balances && !self.has_finite_disks));
            settings.push(("broker.rack", rack_of(place)));
        }
        if let Some(setup) = self.setup.filter(|it| it.has_racks) {
            settings.push(("broker.rack", setup.zone_of(node).to_string()));
        }
        if !list.is_empty() {
            settings.push(("cluster.nodes", listed.collect::<Vec<_>>().join(",")));
        }
        if self.has_secret {
            let (old, new) = (
                "what every node of the story knows",
                "what they all learn later",
            );
            let (secret, previous) = match self.secrets.get() {
                Secrets::Old => (old, None),
                Secrets::NewAndPrevious => (new, Some(old)),
                Secrets::New => (new, None),
            };
            settings.push(("cluster.secret", secret.into()));
            settings.extend(previous.map(|it| ("cluster.secret.previous", it.into())));
        }
        if self.has_sasl {
            settings.push(("security.protocols", "PLAINTEXT,SASL_PLAINTEXT".into()));
        }
        if self.dedicated.contains(&node) {
            settings.push(("process.roles", "controller".into()));
        } else if self.has_one_voter && node > 0 {
            settings.push(("process.roles", "broker".into()));
        }
        let mut layers = ConfigLayers::new();
        for (key, value) in settings {
            layers.flag(key, &value).unwrap();
        }
        // Sizes below the allowed minimums, so that a few records trigger checkpoints cheaply.
        let mut config = layers.build().unwrap();
        config.metadata_snapshot_interval_bytes = self.snapshot_interval;
        config.journal_file_bytes = ByteSize::mib(1);
        config.journal_files = 2;
        config.journal_checkpoint_bytes = ByteSize::kib(pick(&[32, 256]));
        config.shard_mesh_messages = 16;
        config.shard_memory_bytes = self.memory;
        config.socket_request_max_bytes = self.largest_request();
        if self.checks_progress {
            // Rare checkpoints, as by default: a checkpoint frees memory, which could mask a
            // deadlock.
            config.journal_checkpoint_bytes = ByteSize::mib(64);
        }
        if self.expires_promptly {
            config.log_retention_check_interval = Duration::from_secs(1);
            config.offsets_retention_check_interval = Duration::from_secs(1);
        }
        if self.pace > 1 {
            config.broker_heartbeat_interval = Duration::from_millis(self.session_ms / 3);
            config.log_retention_check_interval = Duration::from_millis(25);
        }
        if self.has_one_voter {
            config.offsets_topic_replication_factor = 1;
            config.transaction_state_log_replication_factor = 1;
        }
        config.broker_outlier_detection_enable = self.detects_outliers;
        config.auto_balance_enable = self.balances;
        if self.has_finite_disks {
            super::finite_disks::configure(&mut config);
        } else if let Some(setup) = self.setup {
            setup.configure(&mut config);
        } else if self.balances {
            super::self_care::configure(&mut config);
        }
        if self.scrubs_promptly {
            config.log_scrub_interval = Some(Duration::from_millis(500));
            config.journal_checkpoint_bytes = ByteSize::kib(32);
        }
        config.offsets_topic_num_partitions = self.offsets_partitions;
        config.transaction_state_log_num_partitions = 1;
        // Short timeouts, so that they expire during a run.
        config.broker_session_timeout = Duration::from_millis(self.session_ms);
        config.replica_lag_time_max = Duration::from_millis(self.lag_ms);
        config.leader_imbalance_check_interval_seconds = 1;
        config.log_cleaner_backoff = Duration::from_millis(500);
        config.log_cleaner_dedupe_buffer_size = ByteSize::kib(16);
        config.log_cleaner_io_buffer_size = ByteSize::kib(32);
        config.group_consumer_session_timeout = Duration::from_millis(1_500);
        config.group_consumer_heartbeat_interval = Duration::from_millis(200);
        if let Some(settings) = self.share_settings {
            settings.configure(&mut config);
        }
        config
    }
}
