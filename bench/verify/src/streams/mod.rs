//! `--verify --streams`: checks that a Corelog Streams application computes exact results while its
//! processes and the brokers are killed and paused.
//!
//! | file | holds |
//! |---|---|
//! | `application` | the topology and its settings |
//! | `instance` | a process of the application |
//! | `churn` | the faults of those processes |
//! | `input`, `load` | the seeded input, and its producer |
//! | `model` | the expected results and the checker, without I/O |
//! | `reader` | the `read_committed` consumer of the results |
//! | `stores` | the final comparison of state files and changelogs |
//! | `report` | the report |

mod application;
#[cfg(feature = "canaries")]
mod canary;
mod churn;
mod input;
mod instance;
mod load;
mod model;
mod reader;
mod report;
mod stores;

use std::cell::Cell;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use corelog_client::{ClientConfig, Timestamp};
use corelog_testbed::interrupt;
use corelog_testbed::payload::Epoch;
use corelog_testbed::progress::Progress;
use corelog_testbed::scratch::Scratch;
use corelog_testbed::security;

use super::VerifyPlan;
use super::cluster::{Cluster, ClusterPlan};
use super::faults::{FaultKind, Faults};
use churn::Churn;
use input::Input;
use model::Model;
use reader::Reader;
use report::StreamsReport;

pub(crate) use instance::serve;

/// The group's session timeout.
const SESSION: Duration = Duration::from_secs(3);
/// Long enough for another worker to take over and commit.
const ABSENCE: Duration = SESSION.saturating_add(Duration::from_secs(2));
/// How long a wait may last without progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the verification. Violations go in the report; an error means that the run was
/// inconclusive.
pub(crate) fn run(plan: &VerifyPlan, of_cluster: &ClusterPlan) -> Result<StreamsReport> {
    let scratch = Scratch::create(&plan.data_dir)?;
    interrupt::remove_at_exit(scratch.path());
    let place = (scratch.path(), Cluster::prepare(of_cluster)?);
    let report = super::runtime(plan)?.block_on(async {
        let cluster = Cluster::start((plan, of_cluster), place, SESSION, Epoch::now()).await?;
        verify(plan, &cluster, scratch.path()).await
    });
    if !report.as_ref().is_ok_and(StreamsReport::is_good) {
        scratch.keep_as_evidence();
    }
    report
}

async fn verify(plan: &VerifyPlan, cluster: &Cluster, folder: &Path) -> Result<StreamsReport> {
    let began = Instant::now();
    let progress = Progress::start(plan.duration + plan.duration / 10);
    let config = client_config(cluster.servers());
    load::create_topics(&config, plan.partitions).await?;
    let input = Input {
        seed: plan.seed,
        start: Timestamp::now().get().try_into()?,
        rate: plan.rate.div_ceil(load::RECORDS_PER_EVENT),
        keys: plan.keys.try_into()?,
        partitions: plan.partitions.try_into()?,
    };
    let mut reader = Reader::new(&config, plan.partitions).await?;
    let mut churn = Churn::start(plan, cluster, folder)?;
    churn
        .watch(reader.read_until(|results| results.has_ticks_of(input.partitions)))
        .await?;

    progress.step("processing and disturbing", plan.duration);
    let (over, input_paused) = (Cell::new(false), Cell::new(false));
    let is_over = || over.get();
    let (events, ..) = tokio::try_join!(
        load::produce(&config, &input, &input_paused, is_over),
        cluster.disturb(&is_over),
        reader.read_while(|| !is_over()),
        async { churn.disturb(&input_paused).await.map(|()| over.set(true)) },
    )?;
    let results_under_faults = reader.results.len();

    progress.step("catching up and comparing", plan.duration / 10);
    cluster.wait_until_in_sync().await?;
    let model = Model::new(&input, events);
    churn
        .watch(reader.read_until(|results| model.is_complete(results)))
        .await?;
    let mut state_dirs = churn.stop().await?;
    state_dirs.push(folder.join("state-from-changelogs"));
    let mut faults = Faults::default();
    for state_dir in &state_dirs {
        stores::compare(cluster.servers(), state_dir, &model, &mut faults).await?;
    }
    reader.read_to_the_end(&config, &mut faults).await?;
    model.judge(&reader.results, &mut faults);
    if results_under_faults == 0 {
        faults.note(FaultKind::NotTested, || {
            "nothing was committed between the faults: raise --churn-every".to_owned()
        });
    }
    Ok(StreamsReport {
        version: plan.version,
        seed: plan.seed,
        partitions: plan.partitions,
        records: events * load::RECORDS_PER_EVENT,
        results: reader.results.counts(),
        results_under_faults,
        store_entries: model.stored().len(),
        instance_faults: churn.counts,
        disturbances: cluster.disturbances(),
        elapsed_s: began.elapsed().as_secs_f64(),
        faults,
    })
}

/// Short backoffs, so that the clients get to work between two faults.
fn client_config(servers: &str) -> ClientConfig {
    security::client_config(servers)
        .set("retry.backoff.ms", 20)
        .set("retry.backoff.max.ms", 200)
        .set("reconnect.backoff.ms", 20)
        .set("reconnect.backoff.max.ms", 200)
}
