//! A broker that stops has others take over first, and does not let them wait for it afterwards.

use std::pin::pin;

use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, Drain, Outcome};
use corelog_metadata::{MetadataImage, PartitionImage};
use corelog_runtime::{now, sleep, timeout};
use futures_util::future::{Either, LocalBoxFuture, select};

use super::member::Controller;

impl Controller {
    /// Returns when this broker leads nothing that another could, or when it is of no use to wait for that.
    pub fn drain_for_stop(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let patience = self.own.config.controlled_shutdown_timeout;
            let me = self.own.config.broker_id;
            let shares = |it: &PartitionImage| it.replicas.len() > 1 && it.replicas.contains(&me);
            if patience.is_zero() || !any_partition(&self.image(), shares) {
                return;
            }
            let (began, drained, lost) = (now(), self.drain(), self.quorum_lost());
            let why = match timeout(patience, select(pin!(drained), pin!(lost))).await {
                Ok(Either::Left((Ok(()), _))) => {
                    return tracing::info!("drained in {} ms", began.elapsed().as_millis());
                }
                Ok(Either::Left((Err(error), _))) => error.to_string(),
                Ok(Either::Right(_)) => "most voters do not answer".to_owned(),
                Err(_) => format!(
                    "their successors have not caught up in {} ms (controlled.shutdown.timeout.ms)",
                    patience.as_millis()
                ),
            };
            if any_partition(&self.image(), |it| shares(it) && it.leader == Some(me)) {
                tracing::warn!(
                    "this broker stops without having handed all its partitions over, so records that only it has \
                 (acks=1) are lost if another is elected: {why}"
                );
            }
        })
    }

    /// Has this broker fenced now, and not only when its process has ended: leaders would wait for its replicas.
    pub fn ask_to_be_fenced(&self) {
        self.is_leaving.set();
    }

    async fn drain(&self) -> Result<(), ControllerError> {
        let broker = self.own.config.broker_id;
        let command = Command::Drain {
            broker,
            drain: Drain::ForStop(self.own.incarnation),
            validate_only: false,
        };
        // Twice does no harm, and the controller may be the next to stop.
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
        // Those who waited are told the new leader before their connections close.
        self.applied.by_all(self.image().offset).await;
        Ok(())
    }

    /// As when all brokers stop together.
    async fn quorum_lost(&self) {
        loop {
            let members = self.quorum.members();
            let is_missed = |node: &&_| {
                let member = members.nodes.get(*node);
                member.is_some_and(|it| self.unreached.borrow().contains(&it.broker))
            };
            let mut sets = members.voters.iter();
            if sets.any(|voters| voters.iter().filter(is_missed).count() * 2 >= voters.len()) {
                return;
            }
            self.next_heartbeat().await;
        }
    }

    async fn next_heartbeat(&self) {
        sleep(self.own.config.broker_heartbeat_interval).await;
    }
}

fn any_partition(image: &MetadataImage, is_so: impl Fn(&PartitionImage) -> bool) -> bool {
    let mut partitions = image.topics_by_id().flat_map(|topic| &topic.partitions);
    partitions.any(is_so)
}
