//! Random topologies on a real broker, against a batch model. The input is in the order of time,
//! so nothing may be late, and the results must be the same under all [`Conditions`].
//!
//! `CORELOG_TEST_SEEDS` and `CORELOG_TEST_FIRST_SEED` choose other seeds than the usual few.
//!
//! | file | holds |
//! |---|---|
//! | `plan` | a topology and its input, from a seed |
//! | `topology` | the plan in the library's operators |
//! | `model` | what it must produce, computed without the library |
//! | `conditions` | how the input arrives, and what happens meanwhile |
//! | `run` | plays all that on a broker |

mod conditions;
mod model;
mod plan;
mod run;
mod topology;

use futures_util::{StreamExt, stream};

use super::harness::Cluster;

/// So many run at once, since each mostly waits.
const USUAL_SEEDS: u64 = 6;
/// A broker keeps the topics of all its seeds.
const SEEDS_PER_BROKER: usize = 24;

const BROKER_OPTIONS: [&str; 3] = [
    "--set=group.consumer.min.heartbeat.interval.ms=100",
    "--set=group.consumer.heartbeat.interval.ms=100",
    "--set=log.cleaner.backoff.ms=100",
];

#[tokio::test]
async fn random_topologies_give_the_results_of_the_batch_model() {
    let variable = |name| {
        std::env::var(name)
            .ok()
            .map(|it| it.parse::<u64>().unwrap())
    };
    let first = variable("CORELOG_TEST_FIRST_SEED").unwrap_or(0);
    let count = variable("CORELOG_TEST_SEEDS").unwrap_or(USUAL_SEEDS);
    for seeds in Vec::from_iter(first..first + count).chunks(SEEDS_PER_BROKER) {
        let cluster = Cluster::with_broker_options(&[], &BROKER_OPTIONS).await;
        stream::iter(seeds)
            .for_each_concurrent(USUAL_SEEDS as usize, |&seed| run::check(&cluster, seed))
            .await;
    }
}
