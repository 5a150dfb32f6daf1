//! Handles ApiVersions requests.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::api_versions::ApiVersion;
use corelog_protocol::kafka::messages::{ApiVersionsRequest, ApiVersionsResponse};

use super::context::{RequestContext, Response};
use super::features::{self, Feature};
use crate::close::CloseReason;

const FIRST_WITH_FEATURES: i16 = 3;

pub(super) fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let api_keys = KafkaApi::ALL.iter().map(|api| {
        let versions = api.advertised_versions();
        ApiVersion {
            api_key: api.key(),
            min_version: *versions.start(),
            max_version: *versions.end(),
        }
    });
    let mut response = ApiVersionsResponse {
        api_keys: api_keys.collect(),
        ..Default::default()
    };
    let image = context.server().router.image();
    if context.version >= FIRST_WITH_FEATURES {
        // Version 3 clients reject a feature whose minimum version is 0.
        let is_advertised =
            |it: &&Feature| context.version > FIRST_WITH_FEATURES || *it.versions.start() > 0;
        let features = features::of(&image);
        let supported = features.iter().filter(is_advertised);
        response.supported_features = supported.map(Feature::supported).collect();
        response.finalized_features = features.iter().filter_map(Feature::finalized).collect();
        response.finalized_features_epoch = image.offset;
    }
    if !KafkaApi::ApiVersions.versions().contains(&context.version) {
        // KIP-511: respond in version 0, which every client can parse, so that it can retry.
        response.error_code = context.record_error(ErrorCode::UnsupportedVersion);
        return Ok(context.reply_in(0, &response));
    }
    let request: ApiVersionsRequest<'_> = context.decode()?;
    if context.version >= 3
        && !(is_a_name(request.client_software_name) && is_a_name(request.client_software_version))
    {
        response = error_response(context, ErrorCode::InvalidRequest);
    } else if is_meant_for_another(context, &request) {
        response = error_response(context, ErrorCode::RebootstrapRequired);
    } else if context.version >= 3 {
        let name = request.client_software_name;
        let software = format!("{name}/{}", request.client_software_version);
        context.access().usage.set_software(&software);
    }
    Ok(context.reply(&response))
}

fn error_response(context: &RequestContext, error: ErrorCode) -> ApiVersionsResponse<'static> {
    ApiVersionsResponse {
        error_code: context.record_error(error),
        ..Default::default()
    }
}

/// Whether the client expects a different broker or cluster at this address (KIP-1242).
fn is_meant_for_another(context: &RequestContext, request: &ApiVersionsRequest<'_>) -> bool {
    let server = context.server();
    let image = server.router.image();
    let is_other_cluster = request
        .cluster_id
        .is_some_and(|id| id != &*image.cluster_id);
    let meant = context.nodes(&image).broker(request.node_id);
    let is_other_node = request.node_id >= 0 && meant != Some(server.router.broker_id());
    is_other_cluster || is_other_node
}

/// KIP-511: `[a-zA-Z0-9](?:[a-zA-Z0-9\\-.]*[a-zA-Z0-9])?`
fn is_a_name(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric();
    text.starts_with(is_plain)
        && text.ends_with(is_plain)
        && text.chars().all(|c| is_plain(c) || c == '-' || c == '.')
}
