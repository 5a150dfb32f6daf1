//! The called end of a connection.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;

use bytes::Bytes;
use corelog_protocol::native::peers::{PeerAnswer, PeerCall, PeerMessage};
use corelog_protocol::native::{Frame, FrameKind, FrameLimits};
use corelog_protocol::{BrokerId, ErrorCode};
use corelog_runtime::{Permit, Semaphore, WriteHalf, queue};
use futures_util::future::select;

use super::call::{IDENTIFY, Reply, Request};
use super::door::Incoming;
use super::greeting::{Caller, GREETING_TIMEOUT, Greeting, Unwelcome};
use super::peers::Peers;
use super::stream::{STREAM_API, Stream};
use super::waiting_room::WaitingRoom;
use super::wire::{
    self, Broken, CALL_READ_TIMEOUT, CALLS, CALLS_PER_CONNECTION, FRAMES_PER_WRITE, MAX_BODY_BYTES,
    Reader,
};

/// Connections of one thread that are being greeted.
pub(super) const UNGREETED: usize = 128;
/// Connections of one thread that were greeted: one for each thread of each other node. One more is closed.
const GREETED: usize = 4096;
/// Calls that one thread carries out at a time, those of connections that have ended included. One more is refused.
const CALLS_PER_THREAD: usize = 16 * CALLS_PER_CONNECTION;
/// A body up to this size is bounded by the number of calls alone, so that no vote or heartbeat waits for room that
/// another connection holds.
pub(super) const SMALL_BODY_BYTES: usize = 4096;
/// For a caller that may only ask who is there.
const SMALL_CALLS: FrameLimits = FrameLimits {
    max_payload: SMALL_BODY_BYTES as u32,
    ..CALLS
};

/// What all who call one thread may hold of it.
pub(super) struct Guests {
    ungreeted: WaitingRoom,
    greeted: Semaphore,
    calls: Semaphore,
    /// For bodies that are not small, from before they are read until they are answered.
    bytes: Semaphore,
}

impl Default for Guests {
    fn default() -> Self {
        Self {
            ungreeted: WaitingRoom::default(),
            greeted: Semaphore::new(GREETED),
            calls: Semaphore::new(CALLS_PER_THREAD),
            bytes: Semaphore::new(MAX_BODY_BYTES),
        }
    }
}

/// A frame that goes back, and its call's place on the connection.
type Answered = (Bytes, Permit);

/// Greets a connection and has its calls answered, each in a task of its own that runs to its end. Returns when the
/// connection has ended, with the node whose it was; `None` if it was nobody's.
pub async fn serve<F: Future<Output = Reply> + 'static>(
    peers: Rc<Peers>,
    incoming: Incoming,
    handler: impl Fn(Request) -> F,
) -> Option<BrokerId> {
    let (caller, halves, _counted) = greet(&peers, incoming).await?;
    answer_calls(&peers, caller, halves, handler).await;
    Some(caller.id)
}

/// As [`serve`], at a seat that also takes streams: a connection whose first frame begins one is `feed`'s.
pub async fn serve_with_streams<F: Future<Output = Reply> + 'static>(
    peers: Rc<Peers>,
    incoming: Incoming,
    handler: impl Fn(Request) -> F,
    feed: impl AsyncFnOnce(Stream),
) -> Option<BrokerId> {
    let (caller, mut halves, _counted) = greet(&peers, incoming).await?;
    // Whatever is wrong with it is found again by who reads calls.
    let first = corelog_runtime::timeout(CALL_READ_TIMEOUT, halves.0.header(&CALLS)).await;
    match first {
        Ok(Ok(first)) if first.api == STREAM_API && caller.means_this_node => {
            feed(Stream::new(caller.id, halves, false)).await;
        }
        _ => answer_calls(&peers, caller, halves, handler).await,
    }
    Some(caller.id)
}

/// Who has connected, and the connection's place among those of its seat.
async fn greet(peers: &Peers, incoming: Incoming) -> Option<(Caller, (Reader, WriteHalf), Permit)> {
    let source = incoming.socket.peer_addr().ip().to_canonical();
    let socket = incoming.socket.into_connection().ok()?;
    let (mut reader, mut writer) = wire::split(socket, incoming.bytes_read);
    let counted = peers.guests.greeted.try_acquire(1)?;
    let greeting = Greeting {
        node: &peers.node,
        reader: &mut reader,
        writer: &mut writer,
    };
    let greeted = corelog_runtime::timeout(GREETING_TIMEOUT, greeting.answer(incoming.seat));
    let place = peers.guests.ungreeted.enter(UNGREETED);
    let caller = match place.during(greeted).await?.ok()? {
        Ok(caller) => caller,
        Err(Unwelcome::Broken(Broken::Closed | Broken::Socket(_))) => return None,
        Err(why) => {
            peers
                .node
                .warn(format!("a connection from {source} is turned away: {why}"));
            return None;
        }
    };
    Some((caller, (reader, writer), counted))
}

async fn answer_calls<F: Future<Output = Reply> + 'static>(
    peers: &Peers,
    caller: Caller,
    (reader, writer): (Reader, WriteHalf),
    handler: impl Fn(Request) -> F,
) {
    let from = caller.id;
    let (answers, answered) = queue::bounded(CALLS_PER_CONNECTION);
    let calls = Calls {
        peers,
        caller,
        places: Semaphore::new(CALLS_PER_CONNECTION),
        answers,
    };
    let (read, write) = (
        pin!(calls.read(reader, handler)),
        pin!(write(writer, answered)),
    );
    match select(read, write).await.factor_first().0 {
        Broken::Closed | Broken::Socket(_) => tracing::debug!(%from, "a node's connection ends"),
        broken => peers
            .node
            .warn(format!("the connection of node {from} is closed: {broken}")),
    }
}

/// The calls of one connection. At their bounds it is read no further.
struct Calls<'a> {
    peers: &'a Peers,
    caller: Caller,
    places: Semaphore,
    answers: queue::Sender<Answered>,
}

impl Calls<'_> {
    async fn read<F: Future<Output = Reply> + 'static>(
        &self,
        mut reader: Reader,
        handler: impl Fn(Request) -> F,
    ) -> Broken {
        loop {
            if let Err(broken) = self.begin_next(&mut reader, &handler).await {
                return broken;
            }
        }
    }

    async fn begin_next<F: Future<Output = Reply> + 'static>(
        &self,
        reader: &mut Reader,
        handler: impl Fn(Request) -> F,
    ) -> Result<(), Broken> {
        reader.begun().await?;
        let received = corelog_runtime::timeout(CALL_READ_TIMEOUT, self.receive(reader)).await;
        let (frame, bytes) = received.map_err(|_| Broken::Unfinished)??;
        let id = frame.header.correlation_id;
        let call: PeerCall = wire::message(&frame, FrameKind::Request)?;
        let body = wire::body(frame, call.body_crc)?;
        let place = self.places.acquire(1).await;
        let work = self.admit(&call).map(|counted| {
            let kind = call.kind;
            (handler(Request { kind, body }), counted)
        });
        let answers = self.answers.clone();
        let answer = async move {
            let reply = match work {
                Ok((work, _counted)) => work.await,
                Err(refusal) => refusal,
            };
            drop(bytes);
            // There is room for every place, unless the connection has ended.
            let _ = answers.try_send((frame_of(id, reply), place));
        };
        corelog_runtime::spawn(answer).detach();
        Ok(())
    }

    /// The next frame, and the room that its body takes.
    async fn receive(&self, reader: &mut Reader) -> Result<(Frame, Option<Permit>), Broken> {
        let limits = match self.caller.means_this_node {
            true => &CALLS,
            false => &SMALL_CALLS,
        };
        let bytes = match reader.header(limits).await?.payload_length as usize {
            0..=SMALL_BODY_BYTES => None,
            length => Some(self.peers.guests.bytes.acquire(length).await),
        };
        Ok((reader.next(limits, &Cell::new(0)).await?, bytes))
    }

    fn admit(&self, call: &PeerCall) -> Result<Permit, Reply> {
        let Peers { node, guests, .. } = self.peers;
        let from = self.caller.id;
        let refuse = |code, words: String| {
            node.warn(format!("a call of node {from} is refused: {words}"));
            Reply::error(code, words)
        };
        if !self.caller.means_this_node && call.kind != IDENTIFY {
            let words = format!(
                "its greeting does not name node {}, so it may only ask who is there: see whether another \
                 program has the port of a node, and passes connections on",
                node.id
            );
            return Err(refuse(ErrorCode::ClusterAuthorizationFailed, words));
        }
        node.check_cluster(from, call.cluster_id.as_deref())
            .map_err(|words| refuse(ErrorCode::InconsistentClusterId, words))?;
        guests.calls.try_acquire(1).ok_or_else(|| {
            let words = format!(
                "node {} has {CALLS_PER_THREAD} calls under way: see whether its disk answers",
                node.id
            );
            refuse(ErrorCode::ThrottlingQuotaExceeded, words)
        })
    }
}

fn frame_of(id: u32, reply: Reply) -> Bytes {
    match reply.0 {
        Ok(body) => {
            let body_crc = crc32c::crc32c(&body);
            wire::frame(FrameKind::Response, id, &PeerAnswer { body_crc }, &body)
        }
        Err(error) => wire::error_frame(PeerCall::API, id, error),
    }
}

async fn write(mut writer: WriteHalf, mut answered: queue::Receiver<Answered>) -> Broken {
    while let Some(first) = answered.recv().await {
        let others = std::iter::from_fn(|| answered.try_recv());
        let frames: Vec<_> = [first]
            .into_iter()
            .chain(others)
            .take(FRAMES_PER_WRITE)
            .collect();
        if let Err(broken) = wire::write(&mut writer, frames.iter().map(|it| &it.0)).await {
            return broken;
        }
    }
    Broken::Closed
}
