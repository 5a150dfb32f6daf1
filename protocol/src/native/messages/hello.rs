//! The first frame of a connection.

use std::fmt;

use flatbuffers::{FlatBufferBuilder, WIPOffset};

use crate::native::table::{Argument, Field, FieldPath, Table};
use crate::native::{DecodeError, tables};
use crate::{BrokerId, ShardId};

/// The first frame of a connection.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct HelloRequest {
    /// The lowest version of the messages that the client speaks.
    pub min_version: u16,
    /// The highest version of the messages that the client speaks.
    pub max_version: u16,
    /// Optional features that the client knows, one bit each.
    pub features: u64,
    /// The client's own name, for logs and quotas.
    pub client_id: String,
    /// Name and version of the client's software.
    pub client_software: String,
    /// The cluster id that the client expects.
    pub cluster_id: Option<String>,
    /// The broker id that the client expects.
    pub broker_id: Option<BrokerId>,
    /// The shard that should serve the connection; `None` means any.
    pub shard: Option<ShardId>,
    /// How the client authenticates itself.
    pub auth_mechanism: Option<String>,
    /// The first token of that mechanism.
    pub auth_token: Vec<u8>,
}

/// Leaves out the token, which may be a password.
impl fmt::Debug for HelloRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HelloRequest")
            .field("min_version", &self.min_version)
            .field("max_version", &self.max_version)
            .field("features", &self.features)
            .field("client_id", &self.client_id)
            .field("client_software", &self.client_software)
            .field("cluster_id", &self.cluster_id)
            .field("broker_id", &self.broker_id)
            .field("shard", &self.shard)
            .field("auth_mechanism", &self.auth_mechanism)
            .finish_non_exhaustive()
    }
}

/// Hello with an optional `client.rack`. Fetches and subscriptions are then served by an in-sync
/// replica in that rack, if there is one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HelloFromRack {
    /// All but the rack.
    pub hello: HelloRequest,
    /// To be compared with each broker's `broker.rack`.
    pub rack: Option<String>,
}

/// Both share one table, of which [`HelloRequest`] omits a field.
macro_rules! one_table {
    ($($field:ident),+) => {
        fn write<'a>(
            hello: &HelloRequest,
            rack: Option<&str>,
            builder: &mut FlatBufferBuilder<'a>,
        ) -> WIPOffset<tables::HelloRequest<'a>> {
            $(let $field = Field::write(&hello.$field, builder);)+
            let arguments = tables::HelloRequestArgs {
                $($field: Argument::of(&$field),)+
                rack: rack.map(|rack| builder.create_string(rack)),
            };
            tables::HelloRequest::create(builder, &arguments)
        }

        fn read(table: tables::HelloRequest<'_>) -> Result<HelloRequest, DecodeError> {
            Ok(HelloRequest {
                $($field: Field::read(
                    table.$field(),
                    &FieldPath { table: "HelloRequest", field: stringify!($field) },
                )?,)+
            })
        }
    };
}

one_table! {
    min_version, max_version, features, client_id, client_software, cluster_id, broker_id, shard, auth_mechanism,
    auth_token
}

impl Table for HelloRequest {
    type Stored<'a> = tables::HelloRequest<'a>;

    fn write<'a>(&self, builder: &mut FlatBufferBuilder<'a>) -> WIPOffset<Self::Stored<'a>> {
        write(self, None, builder)
    }

    fn read(table: Self::Stored<'_>) -> Result<Self, DecodeError> {
        read(table)
    }
}

impl Table for HelloFromRack {
    type Stored<'a> = tables::HelloRequest<'a>;

    fn write<'a>(&self, builder: &mut FlatBufferBuilder<'a>) -> WIPOffset<Self::Stored<'a>> {
        write(&self.hello, self.rack.as_deref(), builder)
    }

    fn read(table: Self::Stored<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            hello: read(table)?,
            rack: table.rack().map(str::to_owned),
        })
    }
}
