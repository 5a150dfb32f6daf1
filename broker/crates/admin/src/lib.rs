//! The admin APIs of both protocols: topics, configs, groups, transactions, security and the cluster.
//!
//! `operations` checks access, validates and audits. `kafka` and `native` translate requests and
//! responses. A description that only one protocol offers lies entirely in its handler.
//!
//! The handlers run on the shard of the client's connection, but seldom, so this crate is optimised
//! for size. The listener reaches it only through [`Admin`].

mod errors;
mod kafka;
mod native;
mod operations;

use std::rc::Rc;

use corelog_listener::kafka::{RequestContext, Response};
use corelog_listener::native::{AdminRequest, Handling};
use corelog_listener::{Access, Admin, CloseReason};
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{CreatedTopic, NewTopic};
use corelog_types::ApiError;
use futures_util::future::LocalBoxFuture;

use crate::kafka::ResponseBudget;
use crate::operations::{ItemResults, topics};

/// The handlers for one shard's listeners.
pub fn handlers() -> Rc<dyn Admin> {
    Rc::new(Handlers::default())
}

#[derive(Default)]
struct Handlers {
    /// For the responses to Kafka's DescribeConfigs.
    response_budget: ResponseBudget,
}

impl Admin for Handlers {
    fn handle_kafka<'a>(
        &'a self,
        context: &'a RequestContext,
    ) -> LocalBoxFuture<'a, Result<Response, CloseReason>> {
        kafka::dispatch(context, &self.response_budget)
    }

    fn handle_native(&self, request: AdminRequest<'_>) -> Result<Handling, ApiError> {
        native::dispatch(request)
    }

    fn create_topics<'a>(
        &self,
        access: &'a Access,
        topics: Vec<NewTopic>,
    ) -> LocalBoxFuture<'a, Result<ItemResults<CreatedTopic>, ControllerError>> {
        Box::pin(topics::create(access, topics, false))
    }
}
