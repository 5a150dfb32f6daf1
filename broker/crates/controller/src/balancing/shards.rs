//! Has the moves between shards planned, and submits them.

use std::sync::Arc;

use corelog_balance::{Balancer, Inputs, Measurements, SlotChange};
use corelog_metadata::{ActionKind, MetadataImage};
use corelog_runtime::beside;

use crate::event_loop::ControllerEvent;
use crate::handle::Controller;

/// The name in logs and metrics.
pub(super) const RULE: &str = "shards";

impl Controller {
    pub(super) async fn balance_shards(
        &self,
        balancer: &mut Balancer,
        inputs: &Inputs,
        measurements: Arc<Measurements>,
    ) {
        if !self.automation().allows(ActionKind::Move) {
            return;
        }
        let mut changes = plan(balancer, inputs, measurements).await;
        if changes.is_empty() {
            return;
        }
        let event = ControllerEvent::BalanceShards {
            planned_on: Arc::clone(&inputs.image),
            changes: changes.clone(),
        };
        // Even after an error, the changes may have been stored.
        let _ = self.submit(event).await;
        let image = self.image();
        changes.retain(|it| it.is_shown_by(&image));
        self.balancing.status.borrow_mut().shard_moves += changes.len() as u64;
        balancer.observe_slot_changes(&changes, inputs);
        for what in changes.iter().filter_map(|it| describe(&image, it)) {
            tracing::info!(rule = RULE, "{what}");
            self.actions.record(ActionKind::Move, what);
        }
    }
}

/// Plans on another thread. If none can be started, the next round tries again.
pub(super) async fn plan(
    balancer: &Balancer,
    inputs: &Inputs,
    measurements: Arc<Measurements>,
) -> Vec<SlotChange> {
    if !balancer.may_change_slots(inputs, &measurements) {
        return Vec::new();
    }
    let (balancer, inputs) = (balancer.clone(), inputs.clone());
    let planned = beside(move || balancer.plan_slots(&inputs, &measurements));
    planned.await.unwrap_or_default()
}

/// `None` if the topic is gone.
pub(super) fn describe(image: &MetadataImage, change: &SlotChange) -> Option<String> {
    let (broker, from, to) = change.relieves;
    Some(format!(
        "{}-{} moves from shard {} to shard {} of broker {broker}: evens out the shards' traffic",
        image.topic_by_id(change.id.topic_id)?.name,
        change.id.partition,
        from.get(),
        to.get(),
    ))
}
