//! Migrates an established Kafka connection to the shard that [`ShardAffinity`] chooses.
//!
//! It migrates between two requests, with none in flight, and keeps its TLS session, login,
//! throttle, fetch session and share sessions.

use std::sync::Arc;

use corelog_protocol::{PartitionIndex, ShardId, TopicId};
use corelog_runtime::{WriteHalf, now, thread_cpu_time};
use corelog_shard::{ConnectionPermit, ConnectionState, ListenerKind, MigratedConnection};
use corelog_types::TopicPartition;

use super::connection::Connection;
use super::fetch_session::MigratedSession;
use super::framing::KafkaFraming;
use super::shard_affinity::ShardAffinity;
use crate::access::Throttle;
use crate::authentication::MigratedLogin;
use crate::close::CloseReason;
use crate::half_close::HalfClose;
use crate::receiver::Receiver;
use crate::server::ProtocolConnection;
use crate::share::SessionSlot;

struct MigratedState {
    login: MigratedLogin,
    /// Selects the quota that `throttle` is for.
    client_id: String,
    software: String,
    throttle: Option<Throttle>,
    affinity: ShardAffinity,
    fetch_session: Option<MigratedSession>,
    share_sessions: Vec<Arc<SessionSlot>>,
    half_close: HalfClose,
}

impl Connection {
    /// Counts the bytes produced to a partition or fetched from it.
    #[inline]
    pub(super) fn record_traffic(&self, topic: TopicId, partition: PartitionIndex, bytes: usize) {
        let router = &self.server.router;
        if router.shards() > 1 && bytes > 0 {
            let owner = router.owner_of(TopicPartition {
                topic_id: topic,
                partition,
            });
            self.affinity.borrow_mut().record(owner, bytes);
        }
    }

    #[inline]
    pub(super) fn better_shard(&self) -> Option<ShardId> {
        let (here, nodes) = (self.server.router.shard_id(), &self.server.shared.nodes);
        let to = self
            .affinity
            .borrow_mut()
            .decide(here, now, thread_cpu_time)?;
        // Some responses depend on the node that the client has connected to.
        (nodes.of(to) == nodes.of(here) && !self.authenticator.is_in_exchange()).then_some(to)
    }

    pub(super) async fn migrate(
        &self,
        to: ShardId,
        receiver: Receiver<KafkaFraming>,
        write_half: WriteHalf,
        permit: ConnectionPermit,
    ) {
        let (frames, read_half) = receiver.into_parts();
        let socket = read_half
            .unsplit(write_half)
            .expect("both halves are of this connection");
        let socket = match socket.into_accepted() {
            Ok(socket) => socket,
            Err(error) => return self.close(CloseReason::SocketFailed(error)),
        };
        let state = MigratedState {
            login: self.authenticator.export_login(),
            client_id: self.access.client_id().to_owned(),
            software: self.access.usage.software(),
            throttle: self.throttle.get(),
            affinity: *self.affinity.borrow(),
            fetch_session: self.sessions.take().export(),
            share_sessions: self.share_sessions.export(),
            half_close: self.flow.half_close.clone(),
        };
        let migrated = MigratedConnection {
            listener_kind: ListenerKind::Kafka,
            socket,
            bytes_read: frames.into_unread(),
            permit,
            state: Some(Box::new(state)),
        };
        let router = &self.server.router;
        router.metrics().connections_handed_off.increment();
        router.migrate_connection(to, migrated).await;
    }

    pub(super) fn resume(&self, state: ConnectionState) {
        let state: Box<MigratedState> = state.downcast().expect("it is from a Kafka listener");
        self.authenticator.import_login(state.login);
        self.access.set_client_id(&state.client_id);
        self.access.usage.set_software(&state.software);
        self.throttle.set(state.throttle);
        self.affinity.replace(state.affinity);
        self.share_sessions.import(state.share_sessions);
        self.flow.half_close.resume(&state.half_close);
        if let Some(session) = state.fetch_session {
            self.sessions.borrow_mut().import(session, &self.access);
        }
    }
}
