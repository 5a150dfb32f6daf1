//! Connection attempts that overlap, so that a silent address does not hide the next (RFC 8305).

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

/// The delay before the next attempt starts. Bounds the time lost to a silent address.
const STAGGER: Duration = Duration::from_millis(250);

/// Returns the first success. The next attempt starts when one fails, or after [`STAGGER`]. If all
/// fail, returns their errors in the order in which they occurred.
pub(crate) async fn first_success<T, E>(
    attempts: Vec<impl Future<Output = Result<T, E>>>,
) -> Result<T, Vec<E>> {
    let mut waiting = attempts.into_iter();
    let mut under_way = FuturesUnordered::new();
    let mut errors = Vec::new();
    loop {
        under_way.extend(waiting.next());
        let ended = tokio::select! {
            ended = under_way.next() => ended,
            () = tokio::time::sleep(STAGGER), if waiting.len() > 0 => continue,
        };
        match ended {
            Some(Ok(success)) => return Ok(success),
            Some(Err(error)) => errors.push(error),
            None => return Err(errors),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_address_that_never_answers_only_delays_the_next() {
        let attempt = async |answer: Option<Result<u8, u8>>| match answer {
            Some(answer) => answer,
            None => std::future::pending().await,
        };
        let start = Instant::now();
        let attempts = [None, Some(Err(1)), Some(Ok(2))].map(attempt);
        assert_eq!(first_success(attempts.into()).await, Ok(2));
        assert_eq!(start.elapsed(), STAGGER);
        let attempts = [Some(Err(1)), Some(Err(2))].map(attempt);
        assert_eq!(first_success(attempts.into()).await, Err(vec![1, 2]));
    }
}
