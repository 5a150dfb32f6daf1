//! The open transactions.

use std::time::Duration;

use corelog_client::{
    Admin, AdminError, TransactionDescription, TransactionFilter, TransactionState,
};
use corelog_collections::DynSort;
use futures_util::future::join_all;

use crate::console::error::ApiError;
use crate::output::split;

/// Each description takes a request.
const MAX_DESCRIBED: usize = 128;
/// While more are open, only those older than each of these ages in turn are kept.
const AGES: [Duration; 3] = [
    Duration::from_secs(1),
    Duration::from_secs(10),
    Duration::from_secs(60),
];
const OPEN: [TransactionState; 3] = [
    TransactionState::Ongoing,
    TransactionState::PrepareCommit,
    TransactionState::PrepareAbort,
];

pub struct Transactions {
    pub open: usize,
    /// Oldest first.
    pub described: Vec<TransactionDescription>,
    /// Why transactions may be missing.
    pub error: Option<ApiError>,
}

pub(super) async fn fetch(admin: &Admin, previous: Option<&Transactions>) -> Transactions {
    let (count, ids, error) = match list(admin).await {
        Ok((count, ids)) => (count, ids, None),
        // One absent coordinator fails the listing, but the others still respond.
        Err(error) => {
            let known = previous.into_iter().flat_map(|it| &it.described);
            let ids = Vec::from_iter(known.map(|it| it.transactional_id.clone()));
            (ids.len(), ids, Some(error))
        }
    };
    // All at once, so that a silent coordinator costs one timeout.
    let ids = Vec::from_iter(ids.iter().map(|it| [it.as_str()]));
    let responses = join_all(ids.iter().map(|id| admin.describe_transactions(id))).await;
    let (described, mut failures) = split(responses.into_iter().flatten());
    let (mut described, ended): (Vec<_>, Vec<_>) = described
        .into_iter()
        .partition(|it| OPEN.contains(&it.state));
    described.dyn_sort_by_key(|it| it.started);
    Transactions {
        open: count.saturating_sub(ended.len()),
        described,
        error: error.or(failures.pop()).map(ApiError::from),
    }
}

/// The number of open transactions, and the ids to describe.
async fn list(admin: &Admin) -> Result<(usize, Vec<String>), AdminError> {
    let mut filter = TransactionFilter {
        states: OPEN.to_vec(),
        ..TransactionFilter::default()
    };
    let mut listed = admin.list_transactions(&filter).await?;
    let listed_count = listed.len();
    for age in AGES {
        if listed.len() <= MAX_DESCRIBED {
            break;
        }
        filter.open_longer_than = Some(age);
        match admin.list_transactions(&filter).await? {
            older if older.is_empty() => break,
            older => listed = older,
        }
    }
    let ids = listed
        .into_iter()
        .take(MAX_DESCRIBED)
        .map(|it| it.transactional_id);
    Ok((listed_count, ids.collect()))
}
