//! What the metadata keeps for automatic balancing, and what the controller reports about
//! balancing.

use std::time::Duration;

use corelog_config::{AUTO_BALANCE, BrokerConfig};
use corelog_protocol::BrokerId;
use serde::{Deserialize, Serialize};

use crate::command::NamedPartition;
use crate::{MetadataImage, Replicas, Slot, SpaceView};

/// Who chose a partition's replicas, and its shard on them. Unset below [`BALANCE_LEVEL`](crate::BALANCE_LEVEL).
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Placement {
    /// An operator named its brokers, so the controller replaces only dead ones.
    pub is_pinned: bool,
    /// The rule behind the last reassignment, unless that was not the controller's choice.
    pub moved_by: Option<BalanceRule>,
    /// During a reassignment: the replicas in their previous order, which a cancellation restores.
    /// While a partition [departs from its pin](crate::PartitionImage::departs_from_pin): the
    /// replicas that the operator named.
    pub original_order: Replicas,
    /// The parts of the reassignment that drains have started. Empty below
    /// [`DRAIN_MOVES_LEVEL`](crate::DRAIN_MOVES_LEVEL).
    pub drain_moves: Vec<DrainMove>,
    /// The slot that it was created with, from [`SLOTS_LEVEL`](crate::SLOTS_LEVEL) on. It never
    /// changes, so a broker's shards agree on the first owner although each may skip images.
    pub first_slot: Option<Slot>,
    /// The slot of its last move between shards.
    pub moved_slot: Option<Slot>,
}

/// A drained broker's replica that is on its way to another broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DrainMove {
    pub from: BrokerId,
    pub to: BrokerId,
}

/// Why the controller moves a partition; the most urgent first. The numbers are stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[repr(u8)]
pub enum BalanceRule {
    Dead = 1,
    Racks = 2,
    Full = 3,
    Counts = 4,
    Leaders = 5,
}

/// The active controller's account of its balancing.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct BalanceView {
    pub is_enabled: bool,
    /// Why some or all rules are not applied yet.
    pub waiting: Option<String>,
    /// The brokers that are slow or on probation.
    pub avoided: Vec<BrokerId>,
    /// The last moves that this controller has started or cancelled, the newest first.
    pub recent: Vec<MoveView>,
    pub unmet: Vec<UnmetRule>,
    /// `None` until the controller has measured, and from a version that does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub space: Option<SpaceView>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct MoveView {
    pub partition: NamedPartition,
    pub from: Vec<BrokerId>,
    pub to: Vec<BrokerId>,
    pub rule: BalanceRule,
    pub reason: String,
    pub age: Duration,
}

/// A rule that stays broken until an operator acts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UnmetRule {
    pub rule: BalanceRule,
    pub what: String,
    pub remedy: String,
}

impl BalanceRule {
    pub const ALL: [Self; 5] = [
        Self::Dead,
        Self::Racks,
        Self::Full,
        Self::Counts,
        Self::Leaders,
    ];

    /// Its label in metrics, logs and commands.
    pub fn name(self) -> &'static str {
        match self {
            Self::Dead => "dead",
            Self::Racks => "racks",
            Self::Full => "full",
            Self::Counts => "counts",
            Self::Leaders => "leaders",
        }
    }

    /// Why this rule moves a partition from the replicas `from` to the replicas `to`.
    pub fn reason(self, from: &[BrokerId], to: &[BrokerId]) -> String {
        let only_in = |one: &[BrokerId], other: &[BrokerId]| {
            brokers(one.iter().filter(|it| !other.contains(it)))
        };
        let (old, new) = (only_in(from, to), only_in(to, from));
        match self {
            Self::Dead => format!("replaces dead {old}"),
            Self::Racks => format!("gains a rack on {new}"),
            Self::Full => format!("frees disk space on {old}"),
            Self::Counts => format!("evens out the replicas of {old} and {new}"),
            Self::Leaders => format!(
                "moves traffic from {} to {}",
                brokers(from.iter().take(1)),
                brokers(to.iter().take(1))
            ),
        }
    }
}

fn brokers<'a>(ids: impl Iterator<Item = &'a BrokerId>) -> String {
    match &Vec::from_iter(ids.map(BrokerId::to_string))[..] {
        [one] => format!("broker {one}"),
        several => format!("brokers {}", several.join(", ")),
    }
}

impl MetadataImage {
    /// `auto.balance.enable`, unless it is set dynamically. The default does not apply to an
    /// upgraded cluster, where what operators have placed by hand has no pins.
    pub fn balances_unless_changed(&self, config: &BrokerConfig) -> bool {
        config.auto_balance_enable && (self.balances_by_default || config.is_chosen(AUTO_BALANCE))
    }
}
