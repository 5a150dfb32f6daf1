//! Transactions over Kafka's protocol, with and without KIP-890.

mod bad_input;
mod ends;
mod late_requests;
mod offsets;
mod operators;
mod producer;
mod reader;
mod reading;
mod restarts;
mod verification;

use std::path::Path;

use corelog_protocol::ErrorCode;

use crate::harness::{BrokerProcess, Connect, NewTopicBuilder, until};

const TOPIC: &str = "orders";
/// Enough for both shards to own partitions.
const PARTITIONS: i32 = 4;
const SETTINGS: &str = "\
    transaction.state.log.num.partitions = 4\n\
    offsets.topic.num.partitions = 2\n\
    group.initial.rebalance.delay.ms = 0\n";

/// A broker of two cores with an empty [`TOPIC`]. `settings` go beside the usual ones.
fn start_with(dir: &Path, settings: &str) -> BrokerProcess {
    let broker = BrokerProcess::start_with(dir, 2, &format!("{SETTINGS}{settings}"));
    let topic = NewTopicBuilder::new(TOPIC, PARTITIONS);
    broker.connect().create_topic(topic);
    broker
}

fn start(dir: &Path) -> BrokerProcess {
    start_with(dir, "")
}

/// Kills the broker, and starts it again with one core.
fn crash(broker: BrokerProcess, dir: &Path) -> BrokerProcess {
    broker.kill();
    BrokerProcess::start_with(dir, 1, SETTINGS)
}

fn code(number: i16) -> ErrorCode {
    ErrorCode::from_code(number).unwrap()
}

/// Retries while the coordinator is busy, as real clients do.
fn with_retries<T>(mut ask: impl FnMut() -> (ErrorCode, T)) -> (ErrorCode, T) {
    let mut response = None;
    until(|| {
        let (error, _) = response.insert(ask());
        !matches!(
            error,
            ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::ConcurrentTransactions
                | ErrorCode::NotEnoughReplicas
        )
    });
    response.unwrap()
}
