//! Decides where replicas and preferred leaders should be. No I/O, and no clock.
//!
//! One planner serves the controller's commands ([`Placer`]), its own moves ([`Balancer`]) and
//! `corelog topic reassign` ([`place`]). `broker/docs/balancing_rules.md` has the rules.
//!
//! | module | purpose |
//! |---|---|
//! | `cluster`, `disk` | the planner's input, and how full a disk may become |
//! | `planner` | the assignments that meet an operator's goal, or the rules |
//! | `measurements` | sizes, traffic, growth and forecasts, from the brokers' reports |
//! | `placer` | gives the planner the partitions of one command |
//! | `balancer`, `copies` | what the controller remembers between rounds, and which moves it starts or cancels |
//! | `slots` | the shards of new partitions, and the moves that relieve a busy shard |
//! | `urgency` | which copies a move waits for |
//! | `votes`, `single_points` | the racks of the voters, and the nodes and racks whose loss would stop something |
//!
//! A plan consists of new slots, and of ordinary reassignments, which drop a replica only after its replacement has
//! joined the ISR. So no mistake here can lose a record.

mod balancer;
pub mod canary;
mod cluster;
mod copies;
mod disk;
mod measurements;
mod placer;
mod planner;
mod settings;
mod single_points;
mod slots;
mod urgency;
mod votes;

#[cfg(test)]
mod tests;

pub use balancer::{Balancer, Inputs, Move, Round};
pub use cluster::{Broker, BrokerState, Cluster, Partition};
pub use copies::copies_under_way;
pub use corelog_metadata::DiskUsage;
pub use corelog_types::TopicPartition;
pub use disk::{DiskLimits, NoRoom};
pub use measurements::Measurements;
pub use placer::{Evacuation, EvacuationPlan, NewPartitions, Placer, PlacerInputs};
pub use planner::{GoalError, PlacementGoal, Unplaced, place};
pub use settings::BalanceSettings;
pub use single_points::{SinglePoint, single_points_of_failure};
pub use slots::SlotChange;
pub use votes::{QuorumNode, first_voters, next_vote_move};
