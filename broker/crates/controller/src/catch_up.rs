//! At startup, a cluster member catches up with the controller's metadata before it touches any
//! partition.
//!
//! The local metadata may be older than the partitions, or the whole data directory may be stale.
//! With a stale image the broker would drop partitions that it still hosts, and skip their records
//! in the journals.

use std::pin::pin;
use std::time::Duration;

use corelog_metadata::DirectoryId;
use corelog_runtime::timeout;
use futures_util::FutureExt;
use futures_util::future::select;

use super::calls::HeartbeatResponse;
use super::canary::{Canary, is_planted};
use super::handle::Controller;
use super::node::{JoinError, StartupWait};
use super::quorum::Role;

/// How often the startup status message is refreshed.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const PARTITIONS_LISTED_MAX: usize = 10;

/// This node's quorum membership, according to the controller.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Membership {
    Current,
    /// This data directory rejoined as a new node, and was then rolled back to before that.
    Replaced,
    /// The broker was drained of all replicas and then removed, and no other node has taken its id.
    /// Its data directory is as good as an empty one, so it may join again.
    Decommissioned,
}

impl Controller {
    /// Returns once the local image includes everything that a controller had at some point after
    /// this process started.
    pub(super) async fn catch_up(&self) -> Result<Membership, JoinError> {
        if self.has_caught_up() || is_planted(Canary::OldMetadataTrusted) {
            return Ok(Membership::Current);
        }
        // Heartbeats tell the controller this node's address, and the responses carry its offset.
        let _heartbeats = self.start_early_heartbeats();
        let (mut watch, mut waiting) = (self.quorum.watch(), StartupWait::new(&self.local_node));
        let mut seen = self.image();
        loop {
            let image = self.image();
            self.learn_addresses(Some(&seen), &image);
            seen = image;
            if let Some(error) = self.quorum.failed().now_or_never() {
                return Err(error.into());
            }
            match self.last_response.get() {
                Some(heartbeat_response) if self.is_replaced(heartbeat_response) => {
                    return Ok(Membership::Replaced);
                }
                Some(heartbeat_response) if !heartbeat_response.is_member => {
                    return match self.may_join_again(heartbeat_response) {
                        true => Ok(Membership::Decommissioned),
                        false => Err(JoinError::Refused(self.why_not_a_member())),
                    };
                }
                _ if self.has_caught_up() => return Ok(Membership::Current),
                _ => {}
            }
            waiting.report_progress(match self.active_controller() {
                Some(_) => "catching up with the controller's metadata".to_owned(),
                None => self.why_no_controller(),
            });
            let changed = pin!(watch.changed());
            let _ = timeout(
                RETRY_INTERVAL,
                select(self.response_received.notified(), changed),
            )
            .await;
        }
    }

    /// The highest metadata offset that this node knows to be committed, on its own disk or not.
    pub fn highest_known_offset(&self) -> i64 {
        let own = self.image().offset;
        let heartbeat_response = self.last_response.get().filter(|it| it.is_member);
        heartbeat_response.map_or(own, |it| it.offset.max(own))
    }

    /// Whether this node, which is no member, is [decommissioned](Membership::Decommissioned).
    pub(super) fn may_join_again(&self, heartbeat_response: HeartbeatResponse) -> bool {
        let (image, me) = (self.image(), self.local_node.config.broker_id);
        let mut partitions = image.topics_by_id().flat_map(|topic| &topic.partitions);
        heartbeat_response.replaced_in.is_none()
            && !self.has_foreign_controller.get()
            && image.brokers.get(&me).is_some_and(|it| it.draining)
            && partitions.all(|it| !it.replicas.contains(&me))
    }

    fn has_caught_up(&self) -> bool {
        let holds = |it: HeartbeatResponse| it.is_member && it.offset <= self.image().offset;
        matches!(self.quorum.role(), Role::Leader { .. })
            || self.quorum.committed().is_some() && self.last_response.get().is_some_and(holds)
    }

    /// A dedicated controller has no registered directory id.
    pub(super) fn is_replaced(&self, heartbeat_response: HeartbeatResponse) -> bool {
        let registered = match self.local_node.shards {
            0 => DirectoryId::UNKNOWN,
            _ => self.local_node.directory,
        };
        heartbeat_response.replaced_in == Some(registered)
    }

    /// Whether other nodes have confirmed the image that this one caught up to. A sole voter cannot
    /// detect that its metadata is stale.
    pub fn is_image_confirmed(&self) -> bool {
        self.quorum.members().sole_voter() != Some(self.quorum.node())
            && !is_planted(Canary::OldMetadataTrusted)
    }

    /// Reports that the data directory has no record of its registered incarnation. Logs the
    /// consequences, and shows any data loss in `/health` until the process ends.
    pub fn report_stale_directory(&self) {
        let (image, me) = (self.image(), self.local_node.config.broker_id);
        let cause = "this data directory is older than the broker's last run, or has lost its file `last_runs`";
        let mut only_here = image.topics().flat_map(|topic| {
            let partitions = topic.indexed_partitions();
            let only_here = partitions.filter(move |(_, it)| it.replicas[..] == [me]);
            only_here.map(|(index, _)| topic.partition_dir_name(index))
        });
        let named: Vec<String> = only_here.by_ref().take(PARTITIONS_LISTED_MAX).collect();
        if named.is_empty() {
            return tracing::warn!("{cause}: its replicas copy what they lack from other brokers");
        }
        let more = match only_here.count() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let message = format!(
            "{cause}: records written since then are lost in the partitions that have no other replica ({}{more}). \
             They go on from what this directory holds; if a newer copy of the directory exists, save the records \
             written since this start with `corelog consume TOPIC -e --format json`, then stop the broker and restore that",
            named.join(", ")
        );
        tracing::error!("{message}");
        self.lost_records.replace(Some(message));
    }
}
