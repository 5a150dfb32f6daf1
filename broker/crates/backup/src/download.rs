//! Downloads that are checked, and repeated if the check fails: the damage may be the network's.

use bytes::Bytes;
use corelog_objects::StoreError;
use corelog_protocol::LeaderEpoch;
use corelog_protocol::record::split_batches;
use corelog_remote::{RemoteObject, Trailer, TrailerError};

use crate::ClusterStore;
use crate::cluster_store::{ATTEMPTS, retried};

/// The inner error is that of the bytes.
pub(crate) type Checked<T, E> = Result<Result<T, E>, StoreError>;

impl ClusterStore {
    pub(crate) async fn file<T, E>(
        &self,
        key: &str,
        limit: u64,
        parse: impl Fn(&[u8]) -> Result<T, E>,
    ) -> Checked<T, E> {
        until_intact(|| async { Ok(parse(&self.store.get(key, limit).await?)) }).await
    }

    pub(crate) async fn object(
        &self,
        key: &str,
        object: &RemoteObject,
    ) -> Checked<Bytes, TrailerError> {
        // The trailer vouches for the listed size, before that much is allocated.
        if let Err(damage) = self.trailer(key, object).await? {
            return Ok(Err(damage));
        }
        until_intact(|| async {
            let bytes = self.store.get(key, object.size).await?;
            Ok(Trailer::verify_object(&bytes, object.name).map(|_| bytes))
        })
        .await
    }

    /// The leader epoch of an object's last batch.
    pub(crate) async fn last_epoch(
        &self,
        key: &str,
        object: &RemoteObject,
    ) -> Checked<Option<LeaderEpoch>, TrailerError> {
        let trailer = match self.trailer(key, object).await? {
            Ok(trailer) => trailer,
            Err(damage) => return Ok(Err(damage)),
        };
        let piece = trailer.pieces().last().expect("a trailer has a piece");
        until_intact(|| async {
            let bytes = self.store.get_range(key, piece.bytes.clone()).await?.bytes;
            let last = || {
                split_batches(&bytes)
                    .map_while(Result::ok)
                    .last()?
                    .partition_leader_epoch()
            };
            Ok(piece
                .verify(&bytes)
                .map(|()| last())
                .map_err(TrailerError::from))
        })
        .await
    }

    async fn trailer(&self, key: &str, object: &RemoteObject) -> Checked<Trailer, TrailerError> {
        let parse = |length| async move {
            // A store refuses any range of an empty object.
            let suffix = match object.size {
                0 => Bytes::new(),
                size => {
                    self.store
                        .get_range(key, size.saturating_sub(length)..size)
                        .await?
                        .bytes
                }
            };
            Ok(Trailer::parse(&suffix, object))
        };
        until_intact(|| async {
            match parse(Trailer::USUAL_BYTES).await? {
                Err(TrailerError::Incomplete(length)) => parse(length).await,
                parsed => Ok(parsed),
            }
        })
        .await
    }
}

async fn until_intact<T, E, F>(download: impl Fn() -> F) -> Checked<T, E>
where
    F: Future<Output = Checked<T, E>>,
{
    for _ in 1..ATTEMPTS {
        if let Ok(intact) = retried(&download).await? {
            return Ok(Ok(intact));
        }
    }
    retried(&download).await
}
