//! Handles ApiVersions requests.

use corelog_protocol::native::ApiKey;
use corelog_protocol::native::messages::{ApiVersion, ApiVersionsResponse};

/// The only message version. Tables can gain fields without a new version, which is needed only if
/// existing fields change their meaning.
pub(super) const MESSAGE_VERSION: u16 = 1;

/// Name and version of this software.
const SOFTWARE: &str = concat!("corelog-broker/", env!("CARGO_PKG_VERSION"));

pub(super) fn handle() -> ApiVersionsResponse {
    ApiVersionsResponse {
        software: SOFTWARE.to_owned(),
        apis: ApiKey::ALL
            .iter()
            // Only the broker sends Goodbye.
            .filter(|&&api| api != ApiKey::Goodbye)
            .map(|&api| ApiVersion {
                api: api.code(),
                min: MESSAGE_VERSION,
                max: MESSAGE_VERSION,
            })
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_api_that_a_client_may_ask_for_is_listed_once() {
        let listed: Vec<u16> = handle().apis.iter().map(|api| api.api).collect();
        assert_eq!(
            listed,
            [
                1, 2, 3, 4, 5, 6, 7, 9, 10, 11, 12, 13, 14, 16, 17, 18, 19, 20, 21, 22, 23, 32, 33,
                34, 35, 36, 37, 38, 39, 40, 41, 42, 43, 44, 45, 46, 48, 49, 50, 51, 52, 53, 54, 55,
                56, 57, 58, 59, 60, 61, 62, 63, 64, 65, 66, 67, 68, 69, 70, 71, 72, 73, 74,
            ]
        );
    }
}
