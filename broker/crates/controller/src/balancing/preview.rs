//! Previews a round of balancing for an operator, on a copy of the balancer, and starts nothing.
//!
//! The balancing task does this between its rounds, once for all who wait. So however many ask, one
//! plan is made at a time.

use std::cell::RefCell;
use std::sync::Arc;

use corelog_balance::{Balancer, Round};
use corelog_metadata::{ActionKind, PlanView};
use corelog_runtime::{Instant, Notify, oneshot};

use super::shards;
use crate::automation::{describe_move, planned};
use crate::handle::Controller;

/// With the longest topic names, this many moves still fit a native frame.
const LISTED_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct PreviewRequests {
    pub waiting: RefCell<Vec<oneshot::Sender<PlanView>>>,
    pub arrived: Notify,
}

impl Controller {
    /// `None` if this node's term as the controller ends first.
    pub(crate) async fn request_preview(&self) -> Option<PlanView> {
        if !self.has_load_to_measure() {
            return Some(PlanView::default());
        }
        let (requests, (reply, response)) = (&self.balancing.previews, oneshot::channel());
        requests.waiting.borrow_mut().push(reply);
        requests.arrived.notify_waiters();
        response.await.ok()
    }

    pub(super) async fn serve_previews(&self, balancer: &Balancer, began: Instant) {
        let waiting = self.balancing.previews.waiting.take();
        if let Some(plan) = self.preview(balancer.clone(), began).await {
            for reply in waiting {
                let _ = reply.send(plan.clone());
            }
        }
    }

    async fn preview(&self, mut balancer: Balancer, began: Instant) -> Option<PlanView> {
        let (mut inputs, measurements) = self.measure_round(began).await?;
        // An operator wants to know what would move before turning balancing on.
        inputs.settings.is_enabled = true;
        let (round, vote) = match inputs.image.brokers.len() {
            0 | 1 => (Round::default(), None),
            _ => (self.plan_round(&mut balancer, &inputs, Arc::clone(&measurements))).await,
        };
        let slot_changes = match round.moves.is_empty() {
            true => shards::plan(&balancer, &inputs, measurements).await,
            false => Vec::new(),
        };
        let automation = self.automation();
        let vote = vote.map(|it| planned(&automation, ActionKind::Vote, it.to_string()));
        let moves = round.moves.iter().chain(&round.deferred);
        let moves = moves.enumerate().filter_map(|(index, it)| {
            let mut action = planned(
                &automation,
                ActionKind::Move,
                describe_move(&inputs.image, it)?,
            );
            if index >= round.moves.len() && action.waits_for.is_none() {
                action.waits_for = Some("earlier moves".to_owned());
            }
            Some(action)
        });
        let between_shards = slot_changes.iter().filter_map(|it| {
            let what = shards::describe(&inputs.image, it)?;
            Some(planned(&automation, ActionKind::Move, what))
        });
        let moves = moves.chain(between_shards).take(LISTED_MAX);
        let count = round.moves.len() + round.deferred.len() + slot_changes.len();
        let unmet = round
            .unmet
            .iter()
            .map(|it| format!("{}; {}", it.what, it.remedy));
        Some(PlanView {
            actions: vote.into_iter().chain(moves).collect(),
            omitted: count.saturating_sub(LISTED_MAX) as u64,
            notes: round.waiting.iter().cloned().chain(unmet).collect(),
        })
    }
}
