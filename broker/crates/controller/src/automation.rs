//! Tells an operator what the controller would do next, and what it has done.
//!
//! Every automatic action first asks [`Automation::allows`]. The plan comes from the functions whose
//! results the controller otherwise submits.

mod action_log;
mod descriptions;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use corelog_collections::{DynSort, InsertAll};
use corelog_metadata::{
    ActionKind, ActionView, Automation, AutomationQuery, AutomationView, MetadataImage, PlanView,
};
use corelog_peer::Endpoint;
use corelog_protocol::BrokerId;
use corelog_runtime::{now, timeout, unix_millis};
use corelog_telemetry::TroubleKind;
use futures_util::future::{LocalBoxFuture, join_all};

pub(super) use self::action_log::ActionLog;
pub(super) use self::descriptions::{
    describe_length, describe_move, describe_session_action, reason_of_move,
};
use super::calls::ViewAutomation;
use super::decide::{cancellations_for_pause, demote, rebalance};
use super::handle::Controller;
use super::sessions::SessionAction;

/// Enough to measure and plan a large cluster, and within the commands' timeout.
const PLAN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long another node has to respond, beside the time for a plan.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

impl Controller {
    pub(crate) fn automation(&self) -> Automation {
        Automation::of(&self.local_node.config, &self.image(), unix_millis())
    }

    /// Asks the active controller and, for the last actions, the voters that may have preceded it.
    /// For a node that does not respond, the actions end with an entry of the kind `unreported`.
    #[inline(never)]
    pub fn automation_view(&self, query: AutomationQuery) -> LocalBoxFuture<'_, AutomationView> {
        Box::pin(async move {
            let (members, active) = (self.quorum.members(), self.active_controller());
            let voters = members.voters.iter().flatten().filter(|_| query.actions);
            let voters = voters.filter_map(|it| Some(members.nodes.get(it)?.broker));
            let asked = voters
                .chain(active)
                .insert_all::<BTreeSet<_>>()
                .into_iter()
                .map(|node| {
                    let plan = query.plan && active == Some(node);
                    self.automation_view_of(node, AutomationQuery { plan, ..query })
                });
            let mut all = AutomationView::default();
            for view in join_all(asked).await.into_iter().flatten() {
                all.plan = all.plan.or(view.plan);
                all.actions.extend(view.actions);
            }
            all.actions.dyn_sort_by_key(|it| Reverse(it.time_ms));
            all
        })
    }

    async fn automation_view_of(
        &self,
        node: BrokerId,
        query: AutomationQuery,
    ) -> Option<AutomationView> {
        if node == self.local_node.config.broker_id {
            return Some(self.own_automation_view(query).await);
        }
        let time_limit = RESPONSE_TIMEOUT + PLAN_TIMEOUT * u32::from(query.plan);
        let call = ViewAutomation(query);
        self.peers
            .call(node, Endpoint::Metadata, &call, time_limit)
            .await
            .ok()
            .or_else(|| query.actions.then(|| unreported(node)))
    }

    pub(super) async fn own_automation_view(&self, query: AutomationQuery) -> AutomationView {
        let mut view = AutomationView::default();
        if query.plan && self.is_active() {
            view.plan = timeout(PLAN_TIMEOUT, self.plan()).await.ok().flatten();
        }
        if query.actions {
            view.actions = self.actions.view();
        }
        view
    }

    async fn plan(&self) -> Option<PlanView> {
        let mut plan = self.request_preview().await?;
        plan.actions.splice(..0, self.planned_leader_changes());
        Some(plan)
    }

    fn planned_leader_changes(&self) -> Vec<ActionView> {
        let (image, automation, sessions) =
            (self.image(), self.automation(), self.sessions.borrow());
        let (brokers, demotions) = (image.brokers.values(), &sessions.demotions);
        let due = brokers.filter_map(|it| demotions.action(&image, it, now()));
        let described = due.chain([SessionAction::Rebalance]).filter_map(|action| {
            let records = match &action {
                SessionAction::Demote { demotion, .. } => demote(&image, demotion),
                SessionAction::Rebalance => rebalance(&image, &demotions.avoided(now())),
                _ => Vec::new(),
            };
            describe_session_action(&image, &action, &records)
        });
        described
            .map(|(kind, what)| planned(&automation, kind, what))
            .collect()
    }

    /// Call after a change of settings, with the image from `before` it.
    pub(super) fn record_change_of_pause(&self, before: &MetadataImage) {
        let now_ms = unix_millis();
        let until = self.image().paused_until(now_ms);
        if until == before.paused_until(now_ms) {
            return;
        }
        let what = match until {
            Some(until) => format!(
                "an operator pauses automatic actions for {}",
                describe_length(until.abs_diff(now_ms))
            ),
            None => "an operator resumes automatic actions".to_owned(),
        };
        tracing::info!("{what}");
        self.actions.record(ActionKind::Pause, what);
        if until.is_some() {
            self.record_moves(&cancellations_for_pause(before));
        }
    }
}

fn unreported(node: BrokerId) -> AutomationView {
    let entry = ActionView {
        kind: TroubleKind::Unreported.name().to_owned(),
        what: format!("voter {node} does not respond, or runs an older version"),
        time_ms: None,
        waits_for: None,
    };
    AutomationView {
        plan: None,
        actions: vec![entry],
    }
}

/// An entry of the plan, with the switch or the pause that holds it back.
pub(super) fn planned(automation: &Automation, kind: ActionKind, what: String) -> ActionView {
    ActionView {
        kind: kind.name().to_owned(),
        what,
        time_ms: None,
        waits_for: automation.obstacle(kind).map(str::to_owned),
    }
}
