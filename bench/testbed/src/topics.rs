//! Creates and deletes a run's topics, with retries: heavy disk load can cause a controller
//! failover and lose the response.

use std::slice;
use std::time::Duration;

use anyhow::Result;
use corelog_client::{Admin, AdminError, ErrorCode, NewTopic};
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout_at};

/// Retry timeout.
const TIMEOUT: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(20);

pub fn create<'a>(admin: &'a Admin, topic: &'a NewTopic) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let change = match knows(admin, &topic.name).await? {
            true => Change::CreateTaken,
            false => Change::Create,
        };
        let ask = || async {
            let created = admin.create_topics(slice::from_ref(topic)).await?;
            created.into_iter().try_for_each(|it| it.map(drop))
        };
        Ok(change.carry_out(ask, code_of).await?)
    })
}

pub fn delete<'a>(admin: &'a Admin, name: &'a str) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let ask = || async { admin.delete_topics(&[name]).await?.into_iter().collect() };
        Ok(Change::Delete.carry_out(ask, code_of).await?)
    })
}

async fn knows(admin: &Admin, name: &str) -> Result<bool> {
    Ok(admin.list_topics().await?.iter().any(|it| it.name == name))
}

fn code_of(error: &AdminError) -> Option<ErrorCode> {
    match error {
        AdminError::OutcomeUnknown { .. } => Some(ErrorCode::RequestTimedOut),
        AdminError::Topic { code, .. } => Some(*code),
        _ => None,
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Create,
    /// Creates a topic whose name is already taken. Never retried, since the run would mistake that
    /// topic for its own.
    CreateTaken,
    Delete,
}

impl Change {
    /// Retries while the outcome is unknown. On a retry, an error that the change is already done
    /// counts as success.
    pub async fn carry_out<E, F: Future<Output = Result<(), E>>>(
        self,
        ask: impl Fn() -> F,
        code_of: impl Fn(&E) -> Option<ErrorCode>,
    ) -> Result<(), E> {
        let done_already = match self {
            Self::Create => ErrorCode::TopicAlreadyExists,
            Self::CreateTaken => return ask().await,
            Self::Delete => ErrorCode::UnknownTopicOrPartition,
        };
        let mut response = ask().await;
        let (deadline, mut may_be_done) = (Instant::now() + TIMEOUT, false);
        while let Err(error) = response {
            match code_of(&error) {
                Some(code) if code == done_already && may_be_done => break,
                Some(ErrorCode::RequestTimedOut) => may_be_done = true,
                Some(ErrorCode::NotController) => {}
                _ => return Err(error),
            }
            let again = async {
                sleep(PAUSE).await;
                ask().await
            };
            response = timeout_at(deadline, again).await.map_err(|_| error)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::ready;
    use std::iter;

    use ErrorCode::{
        NotController, PolicyViolation, RequestTimedOut, TopicAlreadyExists,
        UnknownTopicOrPartition,
    };

    use super::*;

    /// Runs `change` against these errors, followed by a success.
    async fn after(
        change: Change,
        rejections: impl IntoIterator<Item = ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let rejections = RefCell::new(rejections.into_iter());
        let ask = || ready(rejections.borrow_mut().next().map_or(Ok(()), Err));
        change.carry_out(ask, |code| Some(*code)).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_without_a_response_is_carried_out_whether_or_not_it_was_before() {
        for (change, done) in [
            (Change::Create, TopicAlreadyExists),
            (Change::Delete, UnknownTopicOrPartition),
        ] {
            let open = [RequestTimedOut, NotController];
            assert_eq!(after(change, open).await, Ok(()));
            assert_eq!(after(change, [RequestTimedOut, done]).await, Ok(()));
            assert_eq!(after(change, [done]).await, Err(done));
            assert_eq!(after(change, [NotController, done]).await, Err(done));
            let rejected = [RequestTimedOut, PolicyViolation];
            assert_eq!(after(change, rejected).await, Err(PolicyViolation));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_topic_that_was_there_is_not_taken_for_the_runs_own() {
        let rejections = [RequestTimedOut, TopicAlreadyExists];
        let created = after(Change::CreateTaken, rejections).await;
        assert_eq!(created, Err(RequestTimedOut));
    }

    #[tokio::test(start_paused = true)]
    async fn a_controller_that_never_responds_times_out() {
        let deleted = after(Change::Delete, iter::repeat(RequestTimedOut)).await;
        assert_eq!(deleted, Err(RequestTimedOut));
    }
}
