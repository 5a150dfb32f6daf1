//! A connection that bypasses the listeners and calls a shard's `Router`. It reaches what the native
//! protocol lacks: classic groups, and transactions from before KIP-890.
//!
//! Requests and responses may be lost, and a request may arrive after its client has given up.

use std::cell::Cell;
use std::rc::Rc;

use corelog_protocol::ErrorCode;
use corelog_runtime::{Instant, now, oneshot};
use corelog_shard::Router;
use corelog_types::ApiError;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;

use super::super::cluster::Cluster;
use super::super::model::ProcessRun;
use super::super::plan::Node;
use super::super::random::pause_micros;

/// The error when the client stops retrying.
pub(crate) const GAVE_UP: ErrorCode = ErrorCode::NetworkException;

type Request<T> = LocalBoxFuture<'static, Result<T, ApiError>>;

pub(crate) struct DirectConnection {
    cluster: Rc<Cluster>,
    node: Node,
    /// When the connection was accepted, by the broker's clock, and by which process.
    connected: Cell<Option<(Instant, ProcessRun)>>,
    has_late_requests: bool,
}

impl DirectConnection {
    pub(crate) fn new(cluster: &Rc<Cluster>, node: Node) -> Self {
        Self {
            cluster: Rc::clone(cluster),
            node,
            connected: Cell::new(None),
            has_late_requests: false,
        }
    }

    pub(crate) fn with_late_requests(mut self) -> Self {
        self.has_late_requests = true;
        self
    }

    /// Retries a request until it gets a definite response, or randomly gives up. `request` runs on
    /// the broker's machine, and receives the connection's accept time.
    pub(crate) async fn call<T: 'static, F>(
        &self,
        request: impl Fn(Router, Instant) -> F,
    ) -> Result<T, ApiError>
    where
        F: Future<Output = Result<T, ApiError>> + 'static,
    {
        let boxed = |router: Router, connected: Instant| -> Request<T> {
            request(router, connected).boxed_local()
        };
        self.retry::<T>(&boxed).await
    }

    async fn retry<T: 'static>(
        &self,
        request: &dyn Fn(Router, Instant) -> Request<T>,
    ) -> Result<T, ApiError> {
        let machine = self.cluster.machine(self.node);
        let mut backoff: u64 = 200;
        loop {
            let router = self.cluster.router(self.node).await;
            let process_run = self.process_run();
            let connected = match self.connected.get() {
                Some((connected, by)) if by == process_run => connected,
                _ => machine.enter(now),
            };
            self.connected.set(Some((connected, process_run)));
            let attempt = machine.enter(|| request(router, connected));
            match self.send(attempt).await {
                Some(Err(error)) if error.code == ErrorCode::NotCoordinator => {
                    self.connected.set(None);
                }
                Some(Err(error)) if error.code.is_retriable() => {}
                Some(response) => return response,
                None => {
                    self.connected.set(None);
                    let has_restarted = self.process_run() != process_run;
                    let once_in = if has_restarted { 2 } else { 8 };
                    if self.cluster.should_inject_fault(once_in) {
                        return Err(ApiError::new(GAVE_UP, "the client gave up"));
                    }
                }
            }
            pause_micros(backoff / 2..backoff).await;
            backoff = (backoff * 2).min(50_000);
        }
    }

    /// `None`: the connection broke.
    async fn send<T: 'static>(&self, request: Request<T>) -> Option<Result<T, ApiError>> {
        let cluster = &self.cluster;
        let is_late = self.has_late_requests && cluster.should_inject_fault(16);
        let is_lost = cluster.should_inject_fault(100);
        let has_response = !is_late && !cluster.should_inject_fault(100);
        if is_late {
            cluster.model().count("late requests");
        }
        let (reply, response) = oneshot::channel();
        let reply = has_response.then_some(reply);
        cluster.machine(self.node).spawn(async move {
            pause_micros(if is_late { 500..8_000 } else { 1..60 }).await;
            if !is_lost {
                let result = request.await;
                drop(reply.map(|reply| reply.send(result)));
            }
        });
        response.await.ok()
    }

    fn process_run(&self) -> ProcessRun {
        self.cluster.model().process_runs.now(self.node)
    }
}
