//! Splits a request over many partitions by owning shard. Each shard's part crosses the mesh in one
//! message, and its outcomes return in one reply.

use std::rc::Rc;

use corelog_protocol::{RouteHint, ShardId};
use corelog_replica::partition::Outcome;
use corelog_runtime::remote::ReplySender;

use crate::routing::backpressure::with_route_hint;
use crate::threads::forwarder::{Forwarded, Forwarder};
use crate::threads::message::ShardMessage;

/// A request's commands `C` for other shards. Each has a key `K`, which stays on this shard and
/// says where its outcome belongs. The parts are sorted by shard.
pub(crate) struct SplitRequest<C, K>(Vec<(ShardId, Part<C, K>)>);

pub(crate) struct Part<C, K> {
    commands: Vec<C>,
    keys: Vec<K>,
}

/// A part as the owning shard receives it. The reply has an outcome for each command, in order.
#[derive(Debug)]
pub struct ForwardedPart<C, T> {
    pub(crate) commands: Vec<C>,
    pub(crate) reply: ReplySender<Vec<Outcome<T>>>,
}

impl<C, K> SplitRequest<C, K> {
    pub(crate) fn new() -> Self {
        Self(Vec::new())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn push(&mut self, owner: ShardId, command: C, key: K) {
        let found = self.0.binary_search_by_key(&owner, |(shard, _)| *shard);
        let index = found.unwrap_or_else(|index| {
            let (commands, keys) = (Vec::new(), Vec::new());
            self.0.insert(index, (owner, Part { commands, keys }));
            index
        });
        let (_, part) = &mut self.0[index];
        part.commands.push(command);
        part.keys.push(key);
    }

    pub(crate) fn into_parts(self) -> impl Iterator<Item = (ShardId, Part<C, K>)> {
        self.0.into_iter()
    }
}

impl<C, K> Part<C, K> {
    /// Submits the part. Its order within the forwarder is fixed when this returns.
    pub(crate) fn send<T: Send + 'static>(
        self,
        forwarder: &Rc<Forwarder>,
        owner: RouteHint,
        message: impl FnOnce(ForwardedPart<C, T>) -> ShardMessage,
    ) -> SentPart<K, T> {
        let Self { commands, keys } = self;
        let reply = forwarder.send(|reply| message(ForwardedPart { commands, reply }));
        SentPart { keys, owner, reply }
    }
}

pub(crate) struct SentPart<K, T: Send + 'static> {
    keys: Vec<K>,
    owner: RouteHint,
    reply: Forwarded<Vec<Outcome<T>>>,
}

impl<K, T: Send + 'static> SentPart<K, T> {
    /// Each key with its outcome, which is an error if the other shard has stopped.
    pub(crate) async fn outcomes(self) -> impl Iterator<Item = (K, Outcome<T>)> {
        let Self { keys, owner, reply } = self;
        let mut outcomes = reply.await.unwrap_or_default().into_iter();
        keys.into_iter()
            .map(move |key| (key, with_route_hint(outcomes.next(), owner)))
    }
}
