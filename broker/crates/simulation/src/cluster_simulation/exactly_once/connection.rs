//! A simulated client connection. Requests and responses may be delayed or lost, and a request may
//! arrive after its client has given up.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_runtime::{Instant, now, oneshot, sleep, spawn};
use corelog_shard::Router;
use corelog_types::ApiError;

use super::world::World;

/// The error when the client stops retrying.
pub(super) const GAVE_UP: ErrorCode = ErrorCode::NetworkException;

pub(super) struct ClientConnection {
    world: Rc<World>,
    /// When the connection was accepted, and by which broker incarnation.
    connected: Cell<Option<(Instant, u32)>>,
    has_late_requests: bool,
}

impl ClientConnection {
    pub(super) fn new(world: &Rc<World>) -> Self {
        Self {
            world: Rc::clone(world),
            connected: Cell::new(None),
            has_late_requests: false,
        }
    }

    pub(super) fn with_late_requests(world: &Rc<World>) -> Self {
        Self {
            has_late_requests: true,
            ..Self::new(world)
        }
    }

    /// Retries a request until it gets a definite response, or randomly gives up. `request`
    /// receives the connection's accept time.
    pub(super) async fn ask<T: 'static, Response>(
        &self,
        request: impl Fn(Router, Instant) -> Response,
    ) -> Result<T, ApiError>
    where
        Response: Future<Output = Result<T, ApiError>> + 'static,
    {
        let world = &self.world;
        let mut backoff = 200;
        loop {
            let incarnation = world.incarnation();
            let connected = match self.connected.get() {
                Some((connected, then)) if then == incarnation => connected,
                _ => now(),
            };
            self.connected.set(Some((connected, incarnation)));
            match self.send(request(world.router(), connected)).await {
                Some(Err(refusal)) if refusal.code == ErrorCode::NotCoordinator => {
                    self.connected.set(None);
                }
                Some(Err(refusal)) if refusal.code.is_retriable() => {}
                Some(answer) => return answer,
                None => {
                    self.connected.set(None);
                    if world.should_inject_fault(if world.incarnation() == incarnation {
                        8
                    } else {
                        2
                    }) {
                        return Err(ApiError::new(GAVE_UP, "the client gave up"));
                    }
                }
            }
            world.pause(backoff / 2..backoff).await;
            backoff = (backoff * 2).min(50_000);
        }
    }

    /// `None`: the connection broke.
    async fn send<T: 'static>(&self, request: impl Future<Output = T> + 'static) -> Option<T> {
        let world = &self.world;
        let is_late = self.has_late_requests && world.should_inject_fault(16);
        let is_lost = world.should_inject_fault(100);
        let is_answered = !is_late && !world.should_inject_fault(100);
        let delay = Duration::from_micros(world.draw(if is_late { 500..8_000 } else { 1..60 }));
        world.model().counts.late_requests += u64::from(is_late);
        let (reply, answer) = oneshot::channel();
        let reply = is_answered.then_some(reply);
        spawn(async move {
            sleep(delay).await;
            if !is_lost {
                let answer = request.await;
                drop(reply.map(|reply| reply.send(answer)));
            }
        })
        .detach();
        answer.await.ok()
    }
}
