//! Requests on their way to a coordinator's task, and the life of that task: load, serve, load again.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_runtime::{Event, Task, oneshot, queue, spawn, timeout};
use corelog_types::{Refusal, TopicPartition};
use futures_util::future::{Either, select};

use super::{LoadError, Refusable, unavailable};

/// Requests that wait for the task; who brings one more waits until there is room.
const WAITING_REQUESTS: usize = 1024;
/// After a load that failed, and before the next.
const LOAD_BACKOFF: Duration = Duration::from_secs(1);
/// After a batch was refused, and before the next load: what refused it may do so again.
const RELOAD_BACKOFF: Duration = Duration::from_millis(200);

/// A coordinator's task, for those who ask it.
pub(crate) struct Line<R> {
    requests: queue::Sender<R>,
    closing: Rc<Event>,
    finished: Rc<Event>,
    /// Dropping it stops the coordinator where it stands.
    _task: Task<()>,
}

/// The task's end of the line.
pub(crate) struct Requests<R> {
    received: queue::Receiver<R>,
    closing: Rc<Event>,
}

/// How a machine's service ends.
pub(crate) enum End {
    Closed,
    /// The machine knows more than the log.
    Broken,
}

impl<R: 'static> Line<R> {
    /// Starts the task, which is mostly [`Requests::serve`].
    pub(crate) fn start<F>(task: impl FnOnce(Requests<R>) -> F) -> Self
    where
        F: Future<Output = ()> + 'static,
    {
        let (requests, received) = queue::bounded(WAITING_REQUESTS);
        let (closing, finished) = (Rc::new(Event::new()), Rc::new(Event::new()));
        let task = task(Requests {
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

    /// Puts a request in line and waits for its answer. Requests wait while the coordinator is loaded.
    pub(crate) async fn ask<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<Result<T, Refusal>>) -> R,
    ) -> Result<T, Refusal> {
        let (reply, answer) = oneshot::channel();
        if self.requests.send(request(reply)).await.is_err() {
            return Err(moved());
        }
        answer.await.unwrap_or_else(|_| Err(moved()))
    }

    /// Takes nothing new, and returns when all that was decided is answered.
    pub(crate) async fn close(&self) {
        self.closing.set();
        self.finished.wait().await;
    }
}

impl<R: Refusable> Requests<R> {
    /// Loads a machine and serves with it, and again whenever it is broken, until the line is closed. `what`
    /// it keeps, such as "groups", is for messages.
    pub(crate) async fn serve<M>(
        mut self,
        id: TopicPartition,
        what: &str,
        mut load: impl AsyncFnMut() -> Result<M, LoadError>,
        mut serve: impl AsyncFnMut(M, &mut Self) -> End,
    ) {
        loop {
            let loaded = match select(pin!(load()), pin!(self.closing.wait())).await {
                Either::Left((loaded, _)) => loaded,
                Either::Right(_) => return,
            };
            let (pause, reason) = match loaded {
                Ok(machine) => match serve(machine, &mut self).await {
                    End::Closed => return,
                    End::Broken => (RELOAD_BACKOFF, format!("the {what} are being loaded")),
                },
                Err(error) => {
                    tracing::error!(partition = %id, %error, "{what} cannot be loaded");
                    let reason = format!("the records of the {what} cannot be read: {error}");
                    (LOAD_BACKOFF, reason)
                }
            };
            let refusal = unavailable(&reason);
            let refuse_all = async {
                while let Some(request) = self.next().await {
                    request.refuse(&refusal);
                }
            };
            if timeout(pause, refuse_all).await.is_ok() {
                return;
            }
        }
    }

    /// The next request; `None` once the line is closed. Dropping the future loses none.
    pub(crate) async fn next(&mut self) -> Option<R> {
        let mut closes = pin!(self.closing.wait());
        let mut request = pin!(self.received.recv());
        poll_fn(|context| match closes.as_mut().poll(context) {
            Poll::Ready(()) => Poll::Ready(None),
            Poll::Pending => request.as_mut().poll(context),
        })
        .await
    }

    /// A request that is there already.
    pub(crate) fn try_next(&mut self) -> Option<R> {
        self.received.try_recv()
    }

    /// True once no further turn is to begin.
    pub(crate) fn is_closed(&self) -> bool {
        self.closing.is_set()
    }
}

fn moved() -> Refusal {
    Refusal::new(
        ErrorCode::NotCoordinator,
        "this broker is not the coordinator any more: look the coordinator up and try again",
    )
}
