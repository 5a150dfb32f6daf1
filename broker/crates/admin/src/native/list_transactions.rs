//! ListTransactions: the transactional ids of all shards.

use corelog_listener::Access;
use corelog_protocol::native::messages::{
    ListTransactionsRequest, ListTransactionsResponse, ListedTransaction,
};

use super::parts;
use crate::operations::transactions::{Filter, is_open, list};

pub(super) async fn handle(
    access: &Access,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let filter = Filter {
        states: request.states.iter().map(|it| it.name()).collect(),
        producers: request.producer_ids.iter().map(|it| it.get()).collect(),
        older_than_ms: request.open_longer_than_ms,
        pattern: request.id_pattern.as_deref(),
    };
    let (found, error, error_message) = parts(access, list(access, &filter).await);
    let found = found.into_iter().flatten();
    let found = found.filter(|it| request.open_longer_than_ms.is_none() || is_open(it));
    let listed = found.map(|it| ListedTransaction {
        transactional_id: it.transactional_id.to_string(),
        producer_id: it.producer.id,
        state: it.state,
    });
    ListTransactionsResponse {
        error,
        error_message,
        transactions: listed.collect(),
    }
}
