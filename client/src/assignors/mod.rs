//! Client-side partition assignors for the classic group protocol.
//!
//! In the classic protocol the group leader computes the assignment from all subscriptions, and the
//! broker only relays it. These assignors give the same results as those of Kafka's Java client
//! (`partition.assignment.strategy`), so both clients can share a group. With the consumer protocol
//! (KIP-848), the broker computes the assignment.
//!
//! | function | name in Kafka | result |
//! |---|---|---|
//! | [`range()`] | `range` | a contiguous range of each topic per member; co-partitions topics |
//! | [`round_robin()`] | `roundrobin` | all partitions, assigned to the members in turn |
//! | [`sticky()`] | `sticky` | a balanced assignment with as few moves as possible |
//! | [`cooperative_sticky()`] | `cooperative-sticky` | the same, but a partition is revoked in one rebalance and assigned in the next |
//!
//! ```
//! use corelog_client::assignors::{Subscriber, range};
//! use corelog_client::{PartitionIndex, TopicPartition};
//!
//! let topics = [("orders".to_owned(), 3)].into();
//! let members = ["a", "b"].map(|id| Subscriber::new(id, ["orders"]));
//!
//! let shares = range(&topics, &members);
//! let orders = |index| TopicPartition::new("orders", PartitionIndex::new(index));
//! assert_eq!(shares["a"], [orders(0), orders(1)]);
//! assert_eq!(shares["b"], [orders(2)]);
//! ```
//!
//! Each partition of a subscribed topic goes to exactly one subscriber, except those that
//! [`cooperative_sticky`] withholds. The assignors are not rack-aware.

mod range;
mod round_robin;
mod sticky;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use corelog_collections::{DynSort, InsertAll};
use corelog_protocol::PartitionIndex;

use crate::record::TopicPartition;

pub use range::range;
pub use round_robin::round_robin;
pub use sticky::{cooperative_sticky, sticky};

/// Topics that exist, and how many partitions each has.
pub type PartitionCounts = BTreeMap<String, i32>;

/// The assignment, by member id. Includes members that have no partitions.
pub type Shares = BTreeMap<String, Vec<TopicPartition>>;

/// A member of the group, as its leader knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscriber {
    /// The id that the coordinator gave it.
    pub member_id: String,
    /// `group.instance.id`, if it has one.
    pub instance_id: Option<String>,
    /// The subscribed topics. Topics that do not exist are ignored.
    pub topics: Vec<String>,
    /// The partitions that it reports as owned, now or in its last generation.
    pub owned: Vec<TopicPartition>,
    /// The generation of `owned`. If two members claim a partition, the later generation wins.
    pub generation: Option<i32>,
}

impl Subscriber {
    /// A member that owns nothing yet.
    pub fn new<T: Into<String>>(
        member_id: impl Into<String>,
        topics: impl IntoIterator<Item = T>,
    ) -> Self {
        Self {
            member_id: member_id.into(),
            topics: topics.into_iter().map(Into::into).collect(),
            ..Self::default()
        }
    }

    fn subscribes(&self, topic: &str) -> bool {
        self.topics.iter().any(|subscribed| subscribed == topic)
    }
}

/// Sorts members as Kafka does: static members first, by instance id, so that a restart with a new
/// member id does not change the assignment.
fn in_assignment_order(members: &[Subscriber]) -> Vec<&Subscriber> {
    let mut sorted: Vec<&Subscriber> = members.iter().collect();
    sorted.dyn_sort_by_key(|member| {
        let instance_id = member.instance_id.as_deref();
        (instance_id.is_none(), instance_id, &member.member_id)
    });
    sorted
}

fn empty_shares(members: &[Subscriber]) -> Shares {
    let ids = members.iter().map(|member| member.member_id.clone());
    ids.map(|id| (id, Vec::new())).insert_all()
}

fn partitions(topic: &str, count: i32) -> impl Iterator<Item = TopicPartition> {
    let topic: std::sync::Arc<str> = topic.into();
    (0..count).map(move |index| TopicPartition::new(topic.clone(), PartitionIndex::new(index)))
}
