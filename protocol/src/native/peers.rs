//! Inter-node messages: a handshake, then RPCs. `docs/peers.md` gives the sequence.
//!
//! They use native frames, with API numbers outside [`ApiKey`](super::ApiKey) so that they are
//! never offered to clients.

use flatbuffers::FlatBufferBuilder;

use super::DecodeError;
use super::table::{self, fields};
use crate::{BrokerId, ShardId};

fields! {
    /// The first frame of a connection between nodes.
    pub struct PeerHello: PeerHelloArgs {
        /// The lowest version of these messages that the caller speaks.
        pub min_version: u16,
        /// The highest one.
        pub max_version: u16,
        /// The caller.
        pub from: BrokerId,
        /// The target node; `None` accepts any.
        pub to: Option<BrokerId>,
        /// The target shard; `None` for the metadata thread.
        pub shard: Option<ShardId>,
        /// The caller's cluster, if it has one yet.
        pub cluster_id: Option<String>,
        /// A random nonce that binds the proof to this connection.
        pub nonce: Vec<u8>,
    }

    /// The response to [`PeerHello`].
    pub struct PeerChallenge: PeerChallengeArgs {
        /// The version of these messages, within the caller's range.
        pub version: u16,
        /// A random nonce that binds the proof to this connection.
        pub nonce: Vec<u8>,
    }

    /// Proves knowledge of the cluster secret. The caller sends it first, then the callee.
    pub struct PeerProof: PeerProofArgs {
        /// A keyed hash of the two messages before; empty from a node without a secret.
        pub proof: Vec<u8>,
    }

    /// The header of an RPC request, whose body is the frame's payload.
    pub struct PeerCall: PeerCallArgs {
        /// The RPC type.
        pub kind: u16,
        /// The caller's cluster, which it may have joined since the handshake.
        pub cluster_id: Option<String>,
        /// CRC-32C of the payload.
        pub body_crc: u32,
    }

    /// The header of an RPC response, whose body is the frame's payload.
    pub struct PeerAnswer: PeerAnswerArgs {
        /// CRC-32C of the payload.
        pub body_crc: u32,
    }
}

/// A message between nodes.
pub trait PeerMessage: Sized {
    /// The API number in this message's frames.
    const API: u16;

    /// The metadata of its frame.
    fn encode(&self) -> Vec<u8>;

    /// Verifies and reads the table in a frame's metadata.
    ///
    /// # Errors
    /// Any [`DecodeError`].
    fn decode(metadata: &[u8]) -> Result<Self, DecodeError>;
}

macro_rules! peer_messages {
    ($($api:literal: $($name:ident),+;)*) => {$($(
        impl PeerMessage for $name {
            const API: u16 = $api;

            fn encode(&self) -> Vec<u8> {
                let mut builder = FlatBufferBuilder::new();
                table::encode(self, &mut builder);
                builder.finished_data().to_vec()
            }

            fn decode(metadata: &[u8]) -> Result<Self, DecodeError> {
                table::decode(metadata)
            }
        }
    )+)*};
}

peer_messages! {
    1024: PeerHello, PeerChallenge;
    1025: PeerProof;
    1026: PeerCall, PeerAnswer;
}
