//! A coordinator's request queue, and the lifecycle of its task: load, serve, and reload after a
//! failed append.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_runtime::{Event, Permit, Task, oneshot, queue, spawn, timeout};
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::{Either, select};

use super::{LoadError, Rejectable, unavailable};

/// Queue capacity. Callers wait while it is full.
const WAITING_REQUESTS: usize = 1024;
/// Backoff after a failed load.
const LOAD_BACKOFF: Duration = Duration::from_secs(1);
/// Backoff between a failed append and the reload, since the cause may persist.
const RELOAD_BACKOFF: Duration = Duration::from_millis(200);

/// The sending side of a coordinator's queue. Owns the task.
pub(crate) struct EventQueue<R> {
    requests: queue::Sender<R>,
    closing: Rc<Event>,
    finished: Rc<Event>,
    /// Dropping it cancels the coordinator.
    _task: Task<()>,
}

/// The task's side of the queue.
pub(crate) struct EventReceiver<R> {
    received: queue::Receiver<R>,
    closing: Rc<Event>,
}

/// Why a coordinator's event loop returned.
pub(crate) enum ServeExit {
    Closed,
    /// An append failed, so the state machine is ahead of the log.
    NeedsReload,
}

impl<R: 'static> EventQueue<R> {
    /// Spawns the task, which normally runs [`EventReceiver::serve`].
    pub(crate) fn start<F>(task: impl FnOnce(EventReceiver<R>) -> F) -> Self
    where
        F: Future<Output = ()> + 'static,
    {
        let (requests, received) = queue::bounded(WAITING_REQUESTS);
        let (closing, finished) = (Rc::new(Event::new()), Rc::new(Event::new()));
        let task = task(EventReceiver {
            received,
            closing: Rc::clone(&closing),
        });
        Self {
            requests,
            closing,
            finished: Rc::clone(&finished),
            _task: spawn(async move {
                task.await;
                finished.set();
            }),
        }
    }

    /// Enqueues a request and waits for its response. Requests stay queued while the coordinator
    /// loads.
    pub(crate) async fn ask<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<Result<T, ApiError>>) -> R,
    ) -> Result<T, ApiError> {
        self.ask_in_order(None, request).await
    }

    /// Like [`EventQueue::ask`], and releases `order` once the request is in the queue.
    pub(crate) async fn ask_in_order<T>(
        &self,
        order: Option<Permit>,
        request: impl FnOnce(oneshot::Sender<Result<T, ApiError>>) -> R,
    ) -> Result<T, ApiError> {
        let (reply, response) = oneshot::channel();
        if self.requests.send(request(reply)).await.is_err() {
            return Err(moved());
        }
        drop(order);
        response.await.unwrap_or_else(|_| Err(moved()))
    }

    /// Stops accepting requests and waits for the processed ones to complete.
    pub(crate) async fn close(&self) {
        self.closing.set();
        self.finished.wait().await;
    }
}

impl<R: Rejectable> EventReceiver<R> {
    /// Loads the state machine and serves requests, reloading after each failure, until the queue
    /// is closed. `what` names the state in messages, for example "groups".
    pub(crate) async fn serve<M>(
        mut self,
        id: TopicPartition,
        what: &str,
        mut load: impl AsyncFnMut() -> Result<M, LoadError>,
        mut serve: impl AsyncFnMut(M, &mut Self) -> ServeExit,
    ) {
        loop {
            let loaded = match select(pin!(load()), pin!(self.closing.wait())).await {
                Either::Left((loaded, _)) => loaded,
                Either::Right(_) => return,
            };
            let (pause, reason) = match loaded {
                Ok(machine) => match serve(machine, &mut self).await {
                    ServeExit::Closed => return,
                    ServeExit::NeedsReload => {
                        (RELOAD_BACKOFF, format!("the {what} are being loaded"))
                    }
                },
                Err(error) => {
                    if error.is_leader_change() {
                        tracing::info!(partition = %id, %error, "{what} were not loaded");
                    } else {
                        tracing::error!(partition = %id, %error, "{what} cannot be loaded");
                    }
                    let reason = format!("the records of the {what} cannot be read: {error}");
                    (LOAD_BACKOFF, reason)
                }
            };
            let rejection = unavailable(&reason);
            let reject_all = async {
                while let Some(request) = self.next().await {
                    request.reject(&rejection);
                }
            };
            if timeout(pause, reject_all).await.is_ok() {
                return;
            }
        }
    }

    /// The next request, or `None` once the queue is closed. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Option<R> {
        let mut closes = pin!(self.closing.wait());
        let mut request = pin!(self.received.recv());
        poll_fn(|context| match closes.as_mut().poll(context) {
            Poll::Ready(()) => Poll::Ready(None),
            Poll::Pending => request.as_mut().poll(context),
        })
        .await
    }

    /// The next request, if one is already queued.
    pub(crate) fn try_next(&mut self) -> Option<R> {
        self.received.try_recv()
    }

    /// Whether the event loop should stop.
    pub(crate) fn is_closed(&self) -> bool {
        self.closing.is_set()
    }
}

fn moved() -> ApiError {
    ApiError::new(
        ErrorCode::NotCoordinator,
        "this broker is not the coordinator any more: look the coordinator up and try again",
    )
}
