//! Calls the rebalance listener, once for each change of the assignment.
//!
//! A callback runs inside `poll`. If that poll is cancelled, the callback goes on in a task, and
//! the next poll waits for it. Starting it again would never end beside a faster timer in
//! `select!`, and suspending it could leave the application's locks held.

use std::future::poll_fn;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;

use super::listener::{Rebalance, RebalanceListener};
use super::member::names;
use super::member_assignment::OwnedPartition;
use super::shared::Shared;
use crate::record::TopicPartition;

#[derive(Clone)]
pub(super) enum Callback {
    Assigned(Vec<TopicPartition>),
    Revoked(Vec<OwnedPartition>),
    Lost(Vec<TopicPartition>),
}

#[derive(Default)]
pub(super) struct Callbacks {
    listener: Option<Arc<Mutex<dyn RebalanceListener>>>,
    /// The callback of a cancelled poll.
    spawned: Option<(Callback, JoinHandle<()>)>,
}

/// Spawns the rest of its callback when it is dropped.
struct Call<'a> {
    callback: &'a Callback,
    rest: Option<BoxFuture<'static, ()>>,
    spawned: &'a mut Option<(Callback, JoinHandle<()>)>,
}

impl Callbacks {
    pub(super) fn set_listener(&mut self, listener: impl RebalanceListener + 'static) {
        self.listener = Some(Arc::new(Mutex::new(listener)));
    }

    /// The caller must first [`join`](Self::join) an earlier callback.
    pub(super) async fn call(&mut self, callback: &Callback, shared: &Arc<Shared>) {
        let Some(listener) = self.listener.clone() else {
            return;
        };
        let mut call = Call {
            callback,
            rest: Some(Box::pin(run(
                listener,
                callback.clone(),
                Arc::clone(shared),
            ))),
            spawned: &mut self.spawned,
        };
        poll_fn(|context| {
            // Taken out, so that a callback which has ended or panicked is not spawned.
            let mut rest = call.rest.take().expect("it is polled until it is ready");
            let polled = rest.as_mut().poll(context);
            call.rest = polled.is_pending().then_some(rest);
            polled
        })
        .await;
    }

    /// Whether a cancelled poll has left a callback whose end takes partitions away.
    pub(super) fn is_releasing(&self) -> bool {
        let spawned = self.spawned.as_ref();
        spawned.is_some_and(|(it, _)| !matches!(it, Callback::Assigned(_)))
    }

    /// Waits for the callback of a cancelled poll, and returns it if it has run to its end.
    pub(super) async fn join(&mut self) -> Option<Callback> {
        let joined = (&mut self.spawned.as_mut()?.1).await;
        let (callback, _) = self.spawned.take()?;
        match joined.map_err(|error| error.try_into_panic()) {
            Ok(()) => Some(callback),
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // Its runtime has ended.
            Err(Err(_)) => None,
        }
    }
}

impl Drop for Callbacks {
    fn drop(&mut self) {
        if let Some((_, task)) = &self.spawned {
            task.abort();
        }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if let (Some(rest), Ok(runtime)) = (self.rest.take(), Handle::try_current()) {
            *self.spawned = Some((self.callback.clone(), runtime.spawn(rest)));
        }
    }
}

async fn run(listener: Arc<Mutex<dyn RebalanceListener>>, callback: Callback, shared: Arc<Shared>) {
    let mut listener = listener.lock().await;
    let rebalance = Rebalance { shared: &shared };
    match callback {
        Callback::Assigned(partitions) => listener.assigned(rebalance, &partitions).await,
        Callback::Revoked(partitions) => listener.revoked(rebalance, &names(&partitions)).await,
        Callback::Lost(partitions) => listener.lost(&partitions).await,
    }
}
