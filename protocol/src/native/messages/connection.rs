//! Messages about the connection itself: ApiVersions, Goodbye and the error reply.

use flatbuffers::{FlatBufferBuilder, Vector, WIPOffset};

use crate::ErrorCode;
use crate::native::table::{self, Element, FieldPath, fields};
use crate::native::{DecodeError, tables};

fields! {
    /// Takes the place of the response to any request, in a frame of kind `Error`.
    pub struct ErrorResponse: ErrorResponseArgs {
        /// What is wrong.
        pub code: ErrorCode,
        /// A human-readable error message.
        pub message: String,
    }

    /// Asks which APIs the broker speaks.
    #[derive(Copy, Default)]
    pub struct ApiVersionsRequest: ApiVersionsRequestArgs {}

    /// The APIs that the broker speaks.
    pub struct ApiVersionsResponse: ApiVersionsResponseArgs {
        /// Name and version of the broker's software.
        pub software: String,
        /// Its APIs.
        pub apis: Vec<ApiVersion>,
    }

    /// Pushed before the broker closes the connection.
    pub struct GoodbyePush: GoodbyePushArgs {
        /// A human-readable reason.
        pub reason: String,
    }
}

/// One API and the versions of it that a broker speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApiVersion {
    /// The API's number; it may be one that this crate does not know.
    pub api: u16,
    /// The lowest version.
    pub min: u16,
    /// The highest version.
    pub max: u16,
}

impl Element for ApiVersion {
    type Stored<'a> = tables::ApiVersion;

    fn write_all<'a>(
        elements: &[Self],
        builder: &mut FlatBufferBuilder<'a>,
    ) -> WIPOffset<Vector<'a, tables::ApiVersion>> {
        let versions = elements.iter();
        builder.create_vector_from_iter(
            versions.map(|it| tables::ApiVersion::new(it.api, it.min, it.max)),
        )
    }

    fn read(found: &tables::ApiVersion, _: &'static FieldPath) -> Result<Self, DecodeError> {
        Ok(Self {
            api: found.api(),
            min: found.min(),
            max: found.max(),
        })
    }
}

/// Not a [`Message`](crate::native::Message), because its frame carries the API key of the failed
/// request.
impl ErrorResponse {
    /// Writes the table and finishes the buffer with it.
    pub fn encode(&self, builder: &mut FlatBufferBuilder<'_>) {
        table::encode(self, builder);
    }

    /// Verifies and reads the table in a frame's metadata.
    ///
    /// # Errors
    /// Any [`DecodeError`].
    pub fn decode(metadata: &[u8]) -> Result<Self, DecodeError> {
        table::decode(metadata)
    }
}
