//! Spreads the reading and the replay of journals over the shards: the journal of the last run's
//! shard *n* goes to shard *n* modulo their present number.
//!
//! Invariant: a step ends only when every shard has ended its part, even after an error. So nothing
//! writes once recovery has returned.

use std::io;
use std::path::Path;

use corelog_protocol::ShardId;
use corelog_runtime::{Storage, remote};
use futures_util::future::LocalBoxFuture;

use crate::RecoveryError;
use crate::paths::JOURNAL_FOLDER;

/// The shards that recover the journals, as the first of them sees them. By default it is alone.
pub struct Replayers {
    others: Vec<remote::ReplySender<Job>>,
    /// What each may use.
    pub(super) memory_bytes: usize,
}

/// One of the other shards.
pub struct Replayer(remote::ReplyReceiver<Job>);

/// A shard's part of a step, and where its next part will arrive.
struct Job {
    work: Box<dyn FnOnce(Storage) -> LocalBoxFuture<'static, ()> + Send>,
    next: Replayer,
}

/// What a step does with one journal.
type Work<I, O> = fn(Storage, I) -> LocalBoxFuture<'static, Result<O, RecoveryError>>;

impl Default for Replayers {
    fn default() -> Self {
        Self::new(1, usize::MAX).0
    }
}

impl Replayers {
    /// Also returns the shards after the first, each of which must call [`Replayer::serve`].
    pub fn new(shards: u16, memory_bytes: usize) -> (Self, Vec<Replayer>) {
        let (others, jobs): (Vec<_>, Vec<_>) = (1..shards).map(|_| remote::channel()).unzip();
        let replayers = Self {
            others,
            memory_bytes,
        };
        (replayers, jobs.into_iter().map(Replayer).collect())
    }

    /// Does `work` for each journal on its shard. Returns the results in the order of `journals`.
    pub(super) async fn run<I: Send + 'static, O: Send + 'static>(
        &mut self,
        storage: &Storage,
        journals: Vec<(ShardId, I)>,
        work: Work<I, O>,
    ) -> Result<Vec<O>, RecoveryError> {
        let mut parts = Vec::from_iter((0..=self.others.len()).map(|_| Vec::new()));
        let mut order = Vec::new();
        for (writer, journal) in journals {
            let index = usize::from(writer.get()) % parts.len();
            parts[index].push(journal);
            order.push(index);
        }
        let own = parts.remove(0);
        let mut replies = Vec::new();
        for (other, part) in self.others.iter_mut().zip(parts) {
            let ((reply, replied), (next, jobs)) = (remote::channel(), remote::channel());
            let job = Job {
                work: Box::new(move |storage| {
                    Box::pin(async move { drop(reply.send(in_turn(&storage, part, work).await)) })
                }),
                next: Replayer(jobs),
            };
            // A shard that has ended drops `reply`.
            drop(std::mem::replace(other, next).send(job));
            replies.push(replied);
        }
        let mut results = vec![in_turn(storage, own, work).await];
        for replied in replies {
            results.push(replied.await.unwrap_or_else(|_| Err(shard_has_ended())));
        }
        let (mut outputs, mut failure) = (Vec::new(), None);
        for result in results {
            match result {
                Ok(output) => outputs.push(output.into_iter()),
                // The next startup must learn of a failed write, whatever else has failed.
                Err(error) if failure.is_none() || error.is_write_failure() => {
                    failure = Some(error)
                }
                Err(_) => {}
            }
        }
        match failure {
            Some(error) => Err(error),
            None => Ok(order.iter().filter_map(|it| outputs[*it].next()).collect()),
        }
    }
}

impl Replayer {
    /// Works for the first shard, until that drops its [`Replayers`].
    pub fn serve(mut self, storage: Storage) -> LocalBoxFuture<'static, ()> {
        Box::pin(async move {
            while let Ok(Job { work, next }) = self.0.await {
                work(storage.clone()).await;
                self = next;
            }
        })
    }
}

async fn in_turn<I, O>(
    storage: &Storage,
    journals: Vec<I>,
    work: Work<I, O>,
) -> Result<Vec<O>, RecoveryError> {
    let mut outputs = Vec::new();
    for journal in journals {
        outputs.push(work(storage.clone(), journal).await?);
    }
    Ok(outputs)
}

fn shard_has_ended() -> RecoveryError {
    let cause = io::Error::other("one of the shards did not start");
    RecoveryError::io("read", Path::new(JOURNAL_FOLDER))(cause)
}
