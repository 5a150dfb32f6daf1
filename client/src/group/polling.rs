//! The loop of a poll: it commits when that is due, follows the assignment, and takes records.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::GroupConsumer;
use super::callbacks::Callback;
use super::member::{Member, names};
use super::member_assignment::Pending;
use super::shared::Shared;
use crate::error::{ConsumeError, GroupError};

/// When a poll releases revoked and lost partitions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RevokeWhen {
    Now,
    /// When the transaction or the handlers that have their records have ended.
    Later,
}

impl GroupConsumer {
    /// Calls `take` until it returns true or `timeout` expires. Returns false, without polling, if
    /// a deferred revocation is pending.
    pub(super) async fn poll_with(
        &mut self,
        timeout: Duration,
        revoke_when: RevokeWhen,
        mut take: impl FnMut(&mut Member) -> Result<bool, ConsumeError>,
    ) -> Result<bool, GroupError> {
        let mut now = Instant::now();
        let deadline = now + timeout.min(crate::TIMEOUT_MAX);
        let polling = PollGuard(Arc::clone(&self.member.shared));
        polling.renew(now);
        self.member.reader.yield_when_due(now).await;
        loop {
            // Records returned by earlier polls count as processed.
            self.member.commit_when_due(now);
            if self.member.is_behind() && !self.reconcile(revoke_when).await {
                return Ok(false);
            }
            let settings = &polling.0.settings;
            let error = polling
                .0
                .membership()
                .error(now, settings.consumer.api_timeout);
            if let Some(error) = error {
                return Err(error);
            }
            if take(&mut self.member)? {
                return Ok(true);
            }
            let wake = deadline.min(now + settings.max_poll_interval);
            let wake = self.member.next_commit().map_or(wake, |it| it.min(wake));
            let Member {
                reader, changes, ..
            } = &mut self.member;
            let is_over = tokio::select! {
                () = reader.arrived() => false,
                _ = changes.changed() => {
                    self.member.is_behind = true;
                    false
                }
                () = tokio::time::sleep_until(wake) => wake == deadline,
            };
            if is_over {
                return Ok(true);
            }
            now = Instant::now();
            polling.renew(now);
        }
    }

    /// Reconciles with the target assignment, without waiting for the coordinator. Returns false if
    /// partitions must be released but `revoke_when` defers that.
    pub(super) fn reconcile(&mut self, revoke_when: RevokeWhen) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let shared = Arc::clone(&self.member.shared);
            let mut steps = pin!(self.take_steps(revoke_when));
            loop {
                // A poll that awaits a callback is not stuck.
                match tokio::time::timeout(shared.settings.max_poll_interval, &mut steps).await {
                    Ok(is_reconciled) => return is_reconciled,
                    Err(_elapsed) => shared.membership().poll_goes_on(Instant::now()),
                }
            }
        })
    }

    async fn take_steps(&mut self, revoke_when: RevokeWhen) -> bool {
        let is_deferred = revoke_when == RevokeWhen::Later;
        if is_deferred && self.callbacks.is_releasing() {
            return false;
        }
        if let Some(callback) = self.callbacks.join().await {
            self.member.after(callback);
        }
        loop {
            let member = &mut self.member;
            let pending = member.shared.membership().member_assignment.pending();
            let callback = match pending {
                _ if !member.to_announce.is_empty() => {
                    Callback::Assigned(member.to_announce.clone())
                }
                Pending::Lost(_) | Pending::Revoke(_) if is_deferred => return false,
                Pending::Lost(lost) => {
                    let lost = names(&lost);
                    member.revocation = None;
                    member.give_up(&lost);
                    Callback::Lost(lost)
                }
                // Finish a revocation in progress, even if the partitions were reassigned to this
                // member. The commit task signals a change when it completes.
                _ if member.revocation.is_some() => match member.revocable() {
                    Some(leaving) => Callback::Revoked(leaving),
                    None => break,
                },
                Pending::Revoke(leaving) => {
                    member.begin_revocation(leaving);
                    continue;
                }
                Pending::Take => {
                    member.add_assigned();
                    continue;
                }
                Pending::Nothing => break,
            };
            self.call(&callback).await;
            self.member.after(callback);
        }
        self.member.is_behind = false;
        true
    }

    pub(super) async fn call(&mut self, callback: &Callback) {
        // If this is cancelled, the next poll must join the callback.
        self.member.is_behind = true;
        self.callbacks.call(callback, &self.member.shared).await;
    }
}

/// Suspends the poll timeout while the caller is in `poll`.
struct PollGuard(Arc<Shared>);

impl PollGuard {
    /// Shows that the poll still runs. Rejoins the group if the member has left it.
    fn renew(&self, now: Instant) {
        if self.0.membership().poll_began(now) {
            self.0.wake_heartbeat.notify_one();
        }
    }
}

impl Drop for PollGuard {
    fn drop(&mut self) {
        self.0.membership().poll_ended(Instant::now());
    }
}
