//! Finds out why librdkafka cannot connect. A request only fails with a transport error; the cause,
//! such as a wrong password, goes to the error callback, which the admin client does not serve.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::KafkaError;
use rdkafka::{ClientConfig, ClientContext};

const TIMEOUT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(50);

#[derive(Default)]
struct FirstError(OnceLock<String>);

impl ClientContext for FirstError {
    fn error(&self, _: KafkaError, reason: &str) {
        self.0.get_or_init(|| reason.to_owned());
    }
}

impl ConsumerContext for FirstError {}

pub(super) fn find(config: ClientConfig) -> Option<String> {
    let consumer: BaseConsumer<FirstError> =
        config.create_with_context(FirstError::default()).ok()?;
    let began = Instant::now();
    while consumer.context().0.get().is_none() && began.elapsed() < TIMEOUT {
        let _failed = consumer.fetch_metadata(None, POLL);
        consumer.poll(POLL);
    }
    consumer.context().0.get().cloned()
}
