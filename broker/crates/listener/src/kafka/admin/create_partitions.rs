//! CreatePartitions.

use corelog_metadata::command::{Command, MorePartitions, Outcome};
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::create_partitions::{
    CreatePartitionsTopic, CreatePartitionsTopicResult,
};
use corelog_protocol::kafka::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use corelog_types::ApiError;

use super::assignment::brokers_of;
use super::execute_valid;
use crate::close::CloseReason;
use crate::kafka::context::{RequestContext, Response};
use crate::topics::wrong_outcome;

pub(in crate::kafka) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: CreatePartitionsRequest<'_> = context.decode()?;
    let items = request.topics.iter().map(|topic| more(context, topic));
    let access = context.access();
    let results = execute_valid(items.collect(), async |topics| {
        let command = Command::CreatePartitions {
            topics,
            validate_only: request.validate_only,
        };
        match access.send_to_controller(command).await {
            Ok(Outcome::CreatePartitions(results)) => Ok(results),
            other => Err(wrong_outcome(other)),
        }
    });
    let results = results.await;
    let topics = request.topics.iter().zip(&results);
    let results = topics.map(|(topic, result)| {
        let rejection = result.as_ref().err();
        CreatePartitionsTopicResult {
            name: topic.name,
            error_code: rejection
                .map_or(ErrorCode::None.code(), |it| context.record_error(it.code)),
            error_message: rejection.map(|it| &*it.message),
        }
    });
    Ok(context.reply(&CreatePartitionsResponse {
        results: results.collect(),
        ..Default::default()
    }))
}

fn more(
    context: &RequestContext,
    asked: &CreatePartitionsTopic<'_>,
) -> Result<MorePartitions, ApiError> {
    let image = context.server().router.image();
    let assignment = asked.assignments.as_ref().map(|assignments| {
        let brokers = assignments
            .iter()
            .map(|it| brokers_of(context.nodes(&image), &it.broker_ids));
        brokers.collect::<Result<_, _>>()
    });
    Ok(MorePartitions {
        name: asked.name.to_owned(),
        count: asked.count,
        assignment: assignment.transpose()?,
    })
}
