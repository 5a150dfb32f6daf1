//! The routes that read records: pages, searches, live views and downloads.
//!
//! They run on a thread of their own, with their own connections, so that a search delays no other
//! request. The work of a request stops when its client disconnects.

mod cursor;
mod filter;
mod json_condition;
mod json_path;
mod lines;
mod live;
mod outcome;
mod page;
mod partition_scan;
mod query;
mod row;
mod scan;
mod selection;
mod single;
mod topic_reader;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use corelog_client::{Admin, ClientConfig, Offset, TopicPartition};
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::{OnceCell, Semaphore};
use tokio::task::JoinSet;

use super::CALL_TIMEOUT;
use super::error::ApiError;
use crate::admin::API_TIMEOUT;
use crate::rate_limiter::RateLimiter;
use lines::{Line, LineSender};
use query::RecordsQuery;
use selection::Selection;
use single::RecordPath;
use topic_reader::{Client, TopicReader};

const MAX_STREAMS: usize = 8;
/// A tab opens its next stream before the console has noticed the end of its previous one.
const STREAM_WAIT: Duration = Duration::from_millis(250);

/// A handle to the thread that reads records.
#[derive(Clone)]
pub struct Records {
    runtime: Handle,
    config: Arc<ClientConfig>,
    admin: Arc<OnceCell<Admin>>,
    streams: Arc<Semaphore>,
    limiter: Arc<RateLimiter>,
}

impl Records {
    /// Starts the thread. All searches together read `search_rate` bytes per second at most.
    pub fn start(config: ClientConfig, search_rate: u64) -> std::io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let records = Self {
            runtime: runtime.handle().clone(),
            config: Arc::new(config),
            admin: Arc::default(),
            streams: Arc::new(Semaphore::new(MAX_STREAMS)),
            limiter: Arc::new(RateLimiter::new(search_rate)),
        };
        // The bootstrap server may be down by the first request. That retries a failed attempt.
        let connecting = records.clone();
        runtime.spawn(async move { drop(connecting.client().await) });
        std::thread::Builder::new()
            .name("records".to_owned())
            .spawn(move || runtime.block_on(std::future::pending::<()>()))?;
        Ok(records)
    }

    pub fn routes(&self) -> Router {
        Router::new()
            .route("/api/topics/{topic}/records", get(stream))
            .route("/api/topics/{topic}/{partition}/{offset}", get(record))
            .route(
                "/api/topics/{topic}/{partition}/{offset}/{part}",
                get(record),
            )
            .with_state(self.clone())
    }

    /// The timestamp of the first record at or after each offset, where it can be read in time.
    pub fn timestamps(
        &self,
        positions: Vec<(TopicPartition, Offset)>,
    ) -> BoxFuture<'_, HashMap<TopicPartition, i64>> {
        Box::pin(async move {
            let reading =
                self.run(|client| async { Ok(single::timestamps(client, positions).await) });
            reading.await.unwrap_or_default()
        })
    }

    async fn client(&self) -> Result<Client, ApiError> {
        let admin = self.admin.get_or_try_init(|| Admin::new(&self.config));
        let configured = self.config.get(API_TIMEOUT).and_then(|it| it.parse().ok());
        Ok(Client {
            admin: admin.await.cloned().map_err(ApiError::unavailable)?,
            timeout: configured.map_or(CALL_TIMEOUT, Duration::from_millis),
        })
    }

    /// Runs `work` on the thread. Dropping the future cancels it.
    async fn run<T, F>(
        &self,
        work: impl FnOnce(Client) -> F + Send + 'static,
    ) -> Result<T, ApiError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ApiError>> + Send,
    {
        let (records, mut task) = (self.clone(), JoinSet::new());
        task.spawn_on(
            async move { work(records.client().await?).await },
            &self.runtime,
        );
        let joined = task.join_next().await.expect("a task was spawned");
        joined.map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error))?
    }
}

async fn stream(
    State(records): State<Records>,
    Path(topic): Path<String>,
    Query(parameters): Query<Vec<(String, String)>>,
) -> Result<Response, ApiError> {
    let query = RecordsQuery::parse(&parameters).map_err(ApiError::bad_request)?;
    let permit = Arc::clone(&records.streams).acquire_owned();
    let Ok(Ok(permit)) = tokio::time::timeout(STREAM_WAIT, permit).await else {
        return Err(ApiError::new(
            StatusCode::TOO_MANY_REQUESTS,
            format!("{MAX_STREAMS} searches or live views are running: stop one, or close its tab"),
        ));
    };
    let limiter = Arc::clone(&records.limiter);
    let opening = records.run(|client| async move {
        let reader = TopicReader::new(&client, topic.into(), query.isolation);
        let selection = Selection::new(&reader, &query).await?;
        let (lines, response) = LineSender::new();
        tokio::spawn(async move {
            let sent = tokio::select! {
                sent = live::send(&reader, &query, &selection, &limiter, &lines), if query.follow => sent,
                sent = page::send(&reader, &query, &selection, &limiter, &lines), if !query.follow => sent,
                () = lines.closed() => Ok(()),
            };
            drop(permit);
            if let Err(error) = sent {
                lines.send(&Line::Error(ApiError::from(error).message)).await;
            }
        });
        Ok(response)
    });
    opening.await
}

async fn record(
    State(records): State<Records>,
    Path(path): Path<RecordPath>,
) -> Result<Response, ApiError> {
    records.run(|client| single::respond(client, path)).await
}
