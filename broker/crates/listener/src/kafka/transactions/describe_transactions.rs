//! DescribeTransactions (KIP-664).

use std::collections::HashSet;

use corelog_coordinator::transaction::TransactionSummary;
use corelog_metadata::MetadataImage;
use corelog_protocol::kafka::messages::describe_transactions::{TopicData, TransactionState};
use corelog_protocol::kafka::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse,
};
use futures_util::{StreamExt, stream};

use crate::close::CloseReason;
use crate::kafka::context::{RequestContext, Response};
use crate::transactions::{CONCURRENT_IDS, DESCRIBED_MAX, by_topic, describe};

pub(in crate::kafka) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DescribeTransactionsRequest<'_> = context.decode()?;
    let router = &context.server().router;
    // The response has no top-level error, so excess ids are dropped. Duplicates are too: one id
    // may have thousands of partitions.
    let mut seen = HashSet::new();
    let asked = request.transactional_ids.into_iter();
    let asked = asked.filter(|id| seen.insert(*id)).take(DESCRIBED_MAX);
    let described: Vec<_> = stream::iter(asked)
        .map(async |id| (id, describe(context.access(), id).await))
        .buffered(CONCURRENT_IDS)
        .collect()
        .await;
    let image = router.image();
    let states = described.iter().map(|(id, described)| match described {
        Ok(description) => state(&image, description),
        Err(rejection) => TransactionState {
            error_code: context.record_error(rejection.code),
            transactional_id: id,
            ..Default::default()
        },
    });
    Ok(context.reply(&DescribeTransactionsResponse {
        transaction_states: states.collect(),
        ..Default::default()
    }))
}

fn state<'a>(
    image: &'a MetadataImage,
    description: &'a TransactionSummary,
) -> TransactionState<'a> {
    let topics = by_topic(image, &description.partitions).map(|(topic, partitions)| TopicData {
        topic: &topic.name,
        partitions: partitions.iter().map(|it| it.get()).collect(),
    });
    TransactionState {
        transactional_id: description.transactional_id.as_str(),
        transaction_state: description.state.name(),
        transaction_timeout_ms: description.timeout_ms,
        transaction_start_time_ms: description.started_ms.unwrap_or(-1),
        producer_id: description.producer.id.get(),
        producer_epoch: description.producer.epoch.get(),
        topics: topics.collect(),
        ..Default::default()
    }
}
