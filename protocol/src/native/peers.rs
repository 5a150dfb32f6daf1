//! What the nodes of a cluster say to each other: a greeting, then calls. `docs/peers.md` gives the order.
//!
//! These travel in native frames, under numbers that are no [`ApiKey`](super::ApiKey)s: no client is offered them.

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
        /// The node meant; none: whoever is there.
        pub to: Option<BrokerId>,
        /// The shard meant; none: the metadata thread.
        pub shard: Option<ShardId>,
        /// The caller's cluster, if it has one yet.
        pub cluster_id: Option<String>,
        /// Random bytes, which make a proof good for this connection only.
        pub nonce: Vec<u8>,
    }

    /// The answer to [`PeerHello`].
    pub struct PeerChallenge: PeerChallengeArgs {
        /// The version of these messages, within the caller's range.
        pub version: u16,
        /// Random bytes, which make a proof good for this connection only.
        pub nonce: Vec<u8>,
    }

    /// Shows that its sender knows the cluster's secret: first the caller, then the node that it has called.
    pub struct PeerProof: PeerProofArgs {
        /// A keyed hash of the two messages before; empty from a node without a secret.
        pub proof: Vec<u8>,
    }

    /// Stands before a call, which is the frame's payload.
    pub struct PeerCall: PeerCallArgs {
        /// What is asked.
        pub kind: u16,
        /// The caller's cluster, which it may have joined since its greeting.
        pub cluster_id: Option<String>,
        /// CRC-32C of the payload.
        pub body_crc: u32,
    }

    /// Stands before an answer, which is the frame's payload.
    pub struct PeerAnswer: PeerAnswerArgs {
        /// CRC-32C of the payload.
        pub body_crc: u32,
    }
}

/// A message between nodes.
pub trait PeerMessage: Sized {
    /// The number that frames with this message have for their API.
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
