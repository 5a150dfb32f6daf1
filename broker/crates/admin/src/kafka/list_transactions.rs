//! ListTransactions (KIP-664), by state, producer, age (KIP-994) and pattern (KIP-1152).

use corelog_coordinator::transaction::TransactionSummary;
use corelog_listener::CloseReason;
use corelog_listener::kafka::{RequestContext, Response};
use corelog_protocol::TransactionState;
use corelog_protocol::kafka::messages::list_transactions::TransactionState as Listed;
use corelog_protocol::kafka::messages::{ListTransactionsRequest, ListTransactionsResponse};
use corelog_types::ApiError;

use crate::operations::transactions::{Filter, list};

/// Transient Kafka states that are valid filters but never occur here.
const TRANSIENT_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: ListTransactionsRequest<'_> = context.decode()?;
    let found = match of_node(context, &request).await {
        Ok(found) => found,
        Err(rejection) => {
            return Ok(context.reply(&ListTransactionsResponse {
                error_code: context.record_error(rejection.code),
                ..Default::default()
            }));
        }
    };
    let listed = found.iter().map(|it| Listed {
        transactional_id: it.transactional_id.as_str(),
        producer_id: it.producer.id.get(),
        transaction_state: it.state.name(),
    });
    let mut unknown = request.state_filters;
    unknown.retain(|name| {
        !TRANSIENT_STATES.contains(name)
            && !TransactionState::ALL.iter().any(|it| it.name() == *name)
    });
    Ok(context.reply(&ListTransactionsResponse {
        unknown_state_filters: unknown,
        transaction_states: listed.collect(),
        ..Default::default()
    }))
}

/// Lists only the ids that the queried node coordinates: clients query every node and merge the
/// results.
async fn of_node(
    context: &RequestContext,
    request: &ListTransactionsRequest<'_>,
) -> Result<Vec<TransactionSummary>, ApiError> {
    let filter = Filter {
        states: request.state_filters.iter().copied().collect(),
        producers: request.producer_id_filters.iter().copied().collect(),
        older_than_ms: u64::try_from(request.duration_filter).ok(),
        pattern: request.transactional_id_pattern,
    };
    let router = context.router();
    let asked = context.node_of(router.shard_id());
    let mut found = Vec::new();
    for it in list(context.access(), &filter).await? {
        let location = router.transaction_coordinator(&it.transactional_id).await?;
        if location.broker == router.broker_id() && context.node_of(location.shard) == asked {
            found.push(it);
        }
    }
    Ok(found)
}
