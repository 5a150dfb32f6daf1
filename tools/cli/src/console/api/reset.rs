//! Previews `corelog group reset-offsets`.

use std::cmp::Ordering;

use axum::extract::{Query, State};
use serde::Deserialize;
use serde_json::{Value, json};

use super::paging::Paging;
use super::{ApiError, Reply, Shared, exact, reply};
use crate::group::arguments::{ResetScope, Scope, Target};
use crate::group::offsets::GroupOffsets;
use crate::group::reset::{Reset, plan};
use crate::moment::{self, Moment};

#[derive(Deserialize)]
pub(super) struct ResetQuery {
    name: String,
    topic: String,
    to: String,
}

pub(super) async fn preview(
    State(console): Shared,
    Query(ResetQuery { name, topic, to }): Query<ResetQuery>,
    Query(paging): Query<Paging>,
) -> Reply {
    let (target, option) = target(&to)?;
    let scope = ResetScope {
        topics: vec![Scope {
            topic: topic.clone(),
            partitions: None,
        }],
        all_topics: false,
    };
    let found = GroupOffsets::fetch(&console.admin, &name).await?;
    let resets = plan(&console.admin, &found, &scope, target).await?;
    let options = Vec::from_iter(option.split(' ').chain(["--execute"]));
    let command =
        console
            .commands
            .line_for_topic("group reset-offsets", Some(&name), &topic, &options);
    reply(json!({
        "members": found.members.unwrap_or(0),
        "command": command,
        "back": moved(&resets, Ordering::Less),
        "forward": moved(&resets, Ordering::Greater),
        "unchanged": resets.iter().filter(|it| it.committed == Some(it.offset)).count(),
        "uncommitted": resets.iter().filter(|it| it.committed.is_none()).count(),
        "partitions": paging.page(&resets, |it| json!({
            "partition": it.partition,
            "committed": exact(it.committed),
            "offset": it.offset.to_string(),
        })),
    }))
}

/// The target, and the option that selects it.
fn target(to: &str) -> Result<(Target, String), ApiError> {
    match (to, moment::checked(to)) {
        ("earliest", _) => Ok((Target::Earliest, "--to-earliest".to_owned())),
        ("latest", _) => Ok((Target::Latest, "--to-latest".to_owned())),
        (_, Ok(Moment(millis))) => {
            let millis = millis.max(0);
            // The command would take a date early in 1970, as a number, for seconds.
            let time = moment::wrong_unit(millis)
                .and(moment::readable(corelog_client::Timestamp::new(millis)))
                .unwrap_or_else(|| millis.to_string());
            Ok((Target::Timestamp(millis), format!("--to-timestamp {time}")))
        }
        (_, Err(expected)) => Err(ApiError::bad_request(format!(
            "to={to}: {expected}; or earliest, or latest"
        ))),
    }
}

/// Sums up the partitions whose new offset compares so with the committed one.
fn moved(resets: &[Reset], direction: Ordering) -> Value {
    let distances = resets.iter().filter_map(|it| {
        let committed = it.committed.filter(|old| it.offset.cmp(old) == direction)?;
        Some(u128::from(it.offset.abs_diff(committed)))
    });
    let records: u128 = distances.clone().sum();
    json!({ "partitions": distances.count(), "records": records.to_string() })
}
