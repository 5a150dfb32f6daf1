//! Requests with many items, of which only the valid ones go to the controller.

use std::collections::BTreeSet;

use corelog_metadata::TopicImage;
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::NamedPartition;
use corelog_protocol::{ErrorCode, PartitionIndex, TopicId};
use corelog_types::ApiError;

use crate::errors::{command_error, item_error};
use crate::operations::ItemResults;

/// Executes the valid items as one command. Returns a result for every item, in the original order.
pub(super) async fn execute_valid<W, T>(
    items: Vec<Result<W, ApiError>>,
    execute: impl AsyncFnOnce(Vec<W>) -> Result<ItemResults<T>, ControllerError>,
) -> Vec<Result<T, ApiError>> {
    let mut valid_items = Vec::with_capacity(items.len());
    let checks: Vec<Result<(), ApiError>> = items
        .into_iter()
        .map(|item| item.map(|item| valid_items.push(item)))
        .collect();
    if valid_items.is_empty() {
        return checks
            .into_iter()
            .filter_map(|it| Some(Err(it.err()?)))
            .collect();
    }
    let mut outcomes = match execute(valid_items).await {
        Ok(outcomes) => Ok(outcomes.into_iter()),
        Err(error) => Err(command_error(error)),
    };
    let checks = checks.into_iter().filter_map(|check| {
        Some(match (check, &mut outcomes) {
            (Err(rejection), _) => Err(rejection),
            (Ok(()), Err(rejection)) => Err(rejection.clone()),
            (Ok(()), Ok(outcomes)) => outcomes.next()?.map_err(item_error),
        })
    });
    checks.collect()
}

/// Checks that a partition exists and is not in `named` yet, which bounds what is sent to the
/// controller. The error messages are constant, because a partition takes four bytes of a request
/// while its topic's name may take 32 KiB.
pub(super) fn named_partition(
    topic: Option<&TopicImage>,
    index: i32,
    named: &mut BTreeSet<(TopicId, i32)>,
) -> Result<NamedPartition, ApiError> {
    let unknown =
        |message: &'static str| ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
    let topic = topic.ok_or_else(|| unknown("there is no such topic"))?;
    if !topic.has_partition(index) {
        return Err(unknown("the topic has no such partition"));
    }
    if !named.insert((topic.id, index)) {
        let message = "the request names this partition twice";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    Ok(NamedPartition {
        topic: topic.name.to_string(),
        partition: PartitionIndex::new(index),
    })
}
