//! DescribeCluster (KIP-700), with fenced brokers if they are asked for (KIP-1073).

use corelog_listener::CloseReason;
use corelog_listener::kafka::{RequestContext, Response, authorized_operations};
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::describe_cluster::DescribeClusterBroker;
use corelog_protocol::kafka::messages::{DescribeClusterRequest, DescribeClusterResponse};

/// Endpoint types (KIP-919).
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(super) fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DescribeClusterRequest = context.decode()?;
    let (error, message) = match request.endpoint_type {
        BROKERS => (ErrorCode::None, None),
        CONTROLLERS => (
            ErrorCode::MismatchedEndpointType,
            Some("this endpoint describes brokers, not controllers"),
        ),
        _ => (
            ErrorCode::UnsupportedEndpointType,
            Some("there are brokers (1) and controllers (2)"),
        ),
    };
    if error.is_error() {
        return Ok(context.reply(&DescribeClusterResponse {
            error_code: context.record_error(error),
            error_message: message,
            endpoint_type: BROKERS,
            ..Default::default()
        }));
    }
    let image = context.router().image();
    let nodes = context.nodes(&image);
    let advertised = nodes
        .all()
        .filter(|node| !node.is_fenced || request.include_fenced_brokers);
    let brokers = advertised.map(|node| DescribeClusterBroker {
        broker_id: node.id,
        host: node.host,
        port: node.port.into(),
        rack: node.rack,
        is_fenced: node.is_fenced,
    });
    Ok(context.reply(&DescribeClusterResponse {
        endpoint_type: BROKERS,
        cluster_id: &image.cluster_id,
        controller_id: nodes.controller(context.router().is_outdated()),
        brokers: brokers.collect(),
        cluster_authorized_operations: authorized_operations::of_cluster(
            context.access(),
            request.include_cluster_authorized_operations,
        ),
        ..Default::default()
    }))
}
