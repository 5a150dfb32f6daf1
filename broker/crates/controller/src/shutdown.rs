//! Controlled shutdown: a stopping broker transfers its leaderships, then has itself fenced so that
//! no leader waits for it.

use std::pin::pin;

use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, Drain, Outcome};
use corelog_metadata::{MetadataImage, PartitionImage};
use corelog_protocol::BrokerId;
use corelog_runtime::{now, sleep, timeout};
use futures_util::future::{Either, LocalBoxFuture, select};

use super::handle::Controller;

impl Controller {
    /// Returns when all possible leader transfers and ISR changes are done, the quorum is lost, or
    /// `controlled.shutdown.timeout.ms` expires.
    #[inline(never)]
    pub fn controlled_shutdown(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let time_limit = self.local_node.config.controlled_shutdown_timeout;
            let me = self.local_node.config.broker_id;
            let shares = |it: &PartitionImage| it.replicas.len() > 1 && it.replicas.contains(&me);
            if time_limit.is_zero() || !any_partition(&self.image(), shares) {
                return;
            }
            let (began, drained, lost) = (now(), self.drain(), self.quorum_lost());
            let why = match timeout(time_limit, select(pin!(drained), pin!(lost))).await {
                Ok(Either::Left((Ok(()), _))) => {
                    return tracing::info!("drained in {} ms", began.elapsed().as_millis());
                }
                Ok(Either::Left((Err(error), _))) => error.to_string(),
                Ok(Either::Right(_)) => "most voters do not respond".to_owned(),
                Err(_) => format!(
                    "their successors have not caught up in {} ms (controlled.shutdown.timeout.ms)",
                    time_limit.as_millis()
                ),
            };
            if any_partition(&self.image(), |it| shares(it) && it.leader == Some(me)) {
                tracing::warn!(
                    "this broker stops without having transferred all its leaderships, so records that only it has \
                 (acks=1) are lost if another is elected: {why}"
                );
            }
        })
    }

    /// Has this broker fenced before its process exits, so that leaders stop waiting for its
    /// replicas.
    pub fn request_fencing(&self) {
        self.is_shutting_down.set();
    }

    async fn drain(&self) -> Result<(), ControllerError> {
        let broker = self.local_node.config.broker_id;
        let command = Command::Drain {
            broker,
            drain: Drain::ForStop(self.local_node.incarnation),
            validate_only: false,
        };
        // Retry: the command is idempotent, and the controller may be shutting down too.
        loop {
            match self.execute(command.clone()).await {
                Ok(Outcome::Drain(Err(error))) => {
                    return Err(ControllerError::refused(error.code, error.message));
                }
                Ok(_) => break,
                Err(ControllerError::Unanswered) => self.next_heartbeat().await,
                Err(error) => return Err(error),
            }
        }
        let is_to_go = |it: &PartitionImage| it.leader == Some(broker) && it.successor.is_some();
        self.until(|image| !any_partition(image, is_to_go)).await;
        // Bounded, since a demoted replica may never catch up.
        let time_limit = self.local_node.config.broker_session_timeout * 2;
        let replaced = self.until(|image| !awaits_demoted_replica(image, broker));
        if timeout(time_limit, replaced).await.is_err() {
            tracing::warn!("no demoted replica has caught up to replace this broker in some ISRs");
        }
        // Let the shards send the new leader to waiting clients before their connections close.
        self.applied.by_all(self.image().offset).await;
        Ok(())
    }

    /// Resolves when no majority of voters is reachable, as when all brokers stop together.
    async fn quorum_lost(&self) {
        while self.do_most_voters_respond() {
            self.next_heartbeat().await;
        }
    }

    pub(super) fn do_most_voters_respond(&self) -> bool {
        let members = self.quorum.members();
        let is_missed = |node: &&_| {
            let member = members.nodes.get(*node);
            member.is_some_and(|it| self.unreachable_voters.borrow().contains_key(&it.broker))
        };
        let mut sets = members.voters.iter();
        sets.all(|voters| voters.iter().filter(is_missed).count() * 2 < voters.len())
    }

    async fn next_heartbeat(&self) {
        sleep(self.local_node.config.broker_heartbeat_interval).await;
    }
}

/// Whether an ISR needs the `stopping` broker until a live demoted replica has joined it.
fn awaits_demoted_replica(image: &MetadataImage, stopping: BrokerId) -> bool {
    let stays = |id: &&BrokerId| {
        image
            .brokers
            .get(*id)
            .is_some_and(|it| !it.fenced && !it.stopping)
    };
    image.demotions.keys().filter(stays).any(|demoted| {
        image.topics_by_id().any(|topic| {
            topic.partitions.iter().any(|it| {
                it.in_sync_replicas.contains(&stopping)
                    && it.replicas.contains(demoted)
                    && !it.in_sync_replicas.contains(demoted)
                    && !image.is_kept_out_of_isr(*demoted, topic, it)
            })
        })
    })
}

fn any_partition(image: &MetadataImage, is_so: impl Fn(&PartitionImage) -> bool) -> bool {
    let mut partitions = image.topics_by_id().flat_map(|topic| &topic.partitions);
    partitions.any(is_so)
}
