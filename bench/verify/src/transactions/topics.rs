//! The verification's topics, configured to roll and compact segments within minutes instead of
//! days.

use anyhow::{Context, Result};
use corelog_client::{Admin, ConfigChange, Producer};

use super::Run;
use crate::VerifyPlan;
use crate::cluster::tiered_topic_configs;

/// Small enough for transactions and their indexes to span segments.
const SEGMENTS: (&str, &str) = ("segment.bytes", "262144");
const SOON_COMPACTED: (&str, &str) = ("min.cleanable.dirty.ratio", "0.1");

/// The coordinators' logs, which they reload after each kill.
const INTERNAL: [&str; 2] = ["__transaction_state", "__consumer_offsets"];
const OF_INTERNAL: [(&str, &str); 3] = [
    ("segment.bytes", "65536"),
    ("delete.retention.ms", "1000"),
    SOON_COMPACTED,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Topic {
    Lists,
    /// Compacted. No two records have one key, so only aborted ones may go.
    Outputs,
}

impl Topic {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Lists => "lists",
            Self::Outputs => "outputs",
        }
    }

    fn configs(self, plan: &VerifyPlan) -> Vec<(&str, &str)> {
        // Transactions must be durable at any topic durability, so test the weakest and the
        // strongest. A compacted topic cannot be tiered.
        let (durability, policy, tiered) = match self {
            Self::Lists => ("memory", "delete", tiered_topic_configs(plan)),
            Self::Outputs => ("sync", "compact", [].as_slice()),
        };
        let own = [("durability", durability), ("cleanup.policy", policy)];
        [&own, &[SEGMENTS, SOON_COMPACTED], tiered].concat()
    }
}

pub(super) async fn create(run: &Run) -> Result<()> {
    let admin = Admin::new(&run.config()).await;
    let admin = admin.context("cannot reach the broker")?;
    for topic in [Topic::Lists, Topic::Outputs] {
        let configs = topic.configs(&run.plan);
        run.create_topic(topic.name(), &configs).await?;
    }
    // The broker creates internal topics on the first coordinator lookup.
    let producer = Producer::new(&run.config().set("transactional.id", "first")).await;
    drop(producer.context("the broker gives no transactional id")?);
    let offsets = admin.group_offsets("first").await;
    offsets.context("the broker has no coordinator for groups")?;
    let changes = OF_INTERNAL.map(|(name, value)| ConfigChange {
        name: name.to_owned(),
        value: Some(value.to_owned()),
    });
    for topic in INTERNAL {
        let altered = admin.alter_topic_configs(topic, &changes).await;
        altered.with_context(|| format!("cannot change the settings of {topic}"))?;
    }
    Ok(())
}
