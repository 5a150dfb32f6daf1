//! Mirrors: describes them from this broker's image, and forwards changes to the controller.

use corelog_listener::Access;
use corelog_metadata::command::{self, Command, NewTopic};
use corelog_metadata::{MirrorSource, TopicImage};
use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::{
    Mirror, MirrorResult, MirrorReversal, MirrorsRequest, MirrorsResponse, NewMirror, TopicSelector,
};
use corelog_security::Operation;
use corelog_types::ApiError;

use super::parts;
use crate::errors::{command_error, item_error};
use crate::operations::cluster::ClusterAdmin;

/// # Errors
/// The client lacks its right to the cluster, or the controller does not decide.
pub(super) async fn handle(
    access: &Access,
    request: MirrorsRequest,
) -> Result<MirrorsResponse, ApiError> {
    let (mut response, validate_only) = (MirrorsResponse::default(), request.validate_only);
    let lengths = [
        request.to_create.len(),
        request.to_promote.len(),
        request.to_reverse.len(),
    ];
    let command = match lengths {
        [0, 0, 0] => {
            access.check_cluster(Operation::Describe)?;
            let image = access.router().image();
            response.mirrors = image.topics().filter_map(|it| describe(it)).collect();
            return Ok(response);
        }
        [_, 0, 0] => Command::CreateMirrors {
            mirrors: request.to_create.into_iter().map(new_mirror).collect(),
            validate_only,
        },
        [0, _, 0] => Command::PromoteMirrors {
            topics: request.to_promote.into_iter().map(selector).collect(),
            validate_only,
        },
        [0, 0, _] => Command::ReverseMirrors {
            topics: request.to_reverse.into_iter().map(reversal).collect(),
            validate_only,
        },
        _ => {
            let message =
                "a request either creates, promotes or reverses mirrors: send one for each";
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
    };
    let results = ClusterAdmin::new(access)?.change_mirrors(command).await;
    let image = access.router().image();
    for result in results.map_err(command_error)? {
        let (id, error, message) = parts(access, result.map_err(item_error));
        let mut it = MirrorResult::default();
        (it.id, it.error, it.error_message) = (id.unwrap_or_default(), error, message);
        response
            .mirrors
            .extend(image.topic_by_id(it.id).and_then(|it| describe(it)));
        response.results.push(it);
    }
    Ok(response)
}

fn describe(topic: &TopicImage) -> Option<Mirror> {
    let (mirror, mut it) = (topic.mirror.as_ref()?, Mirror::default());
    (it.name, it.id) = (topic.name.to_string(), topic.id);
    it.partitions = topic.partitions.len() as i32;
    it.source_cluster_id.clone_from(&mirror.source.cluster_id);
    it.source_topic_id = mirror.source.topic_id;
    (it.first_epoch, it.promoted_epoch) = (mirror.epochs.first, mirror.epochs.promoted);
    Some(it)
}

fn new_mirror(new: NewMirror) -> command::NewMirror {
    command::NewMirror {
        topic: NewTopic {
            name: new.topic.name,
            partitions: new.topic.partitions,
            replication_factor: new.topic.replication_factor,
            configs: new.topic.configs,
            ..NewTopic::default()
        },
        source: MirrorSource {
            cluster_id: new.source_cluster_id,
            topic_id: new.source_topic_id,
        },
        first_epoch: new.first_epoch,
    }
}

fn reversal(step: MirrorReversal) -> command::MirrorReversal {
    command::MirrorReversal {
        id: step.id,
        source: MirrorSource {
            cluster_id: step.source_cluster_id,
            topic_id: step.source_topic_id,
        },
        first_epoch: step.first_epoch,
        end_offsets: step.end_offsets,
    }
}

fn selector(selector: TopicSelector) -> command::TopicSelector {
    match selector {
        TopicSelector::Name(name) => command::TopicSelector::Name(name),
        TopicSelector::Id(id) => command::TopicSelector::Id(id),
    }
}
