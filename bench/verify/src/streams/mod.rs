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
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::{ClientConfig, Timestamp};
use corelog_testbed::security;

use crate::VerifyPlan;
use crate::cluster::session_settings;
use crate::faults::FaultKind;
use crate::rig::{self, Rig};
use application::{INPUTS, OUTPUTS};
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

type Run = crate::run::Run<()>;

pub(crate) fn run(plan: &VerifyPlan) -> Result<StreamsReport> {
    rig::run(plan, &session_settings(SESSION), verify)
}

async fn verify(rig: &Rig<'_>) -> Result<StreamsReport> {
    let (plan, progress, began) = (rig.plan, &rig.progress, Instant::now());
    let cluster = rig.cluster.as_ref().context("the brokers are external")?;
    let run = Run::new(rig, client_config(cluster.servers()), ());
    for topic in INPUTS.into_iter().chain(OUTPUTS) {
        run.create_topic(topic, &[]).await?;
    }
    let input = Input {
        seed: plan.seed,
        start: Timestamp::now().get().try_into()?,
        rate: plan.rate.div_ceil(load::RECORDS_PER_EVENT),
        keys: plan.keys.try_into()?,
        partitions: plan.partitions.try_into()?,
    };
    let mut reader = Reader::new(&run).await?;
    let mut churn = Churn::start(plan, cluster)?;
    churn
        .watch(reader.read_until(|results| results.has_ticks_of(input.partitions)))
        .await?;

    progress.step("processing and disturbing", plan.duration);
    let input_paused = Cell::new(false);
    let churning = async { churn.disturb(&input_paused).await.map(|()| run.end_load()) };
    let (events, ..) = tokio::try_join!(
        load::produce(&run, &input, &input_paused),
        cluster.disturb(&run, churning),
        reader.read_while(|| !run.is_over()),
    )?;
    let results_under_faults = reader.results.len();

    progress.step("catching up and comparing", plan.duration / 10);
    cluster.wait_until_in_sync().await?;
    let model = Model::new(&input, events);
    churn
        .watch(reader.read_until(|results| model.is_complete(results)))
        .await?;
    let mut state_dirs = churn.stop().await?;
    state_dirs.push(cluster.folder.join("state-from-changelogs"));
    for state_dir in &state_dirs {
        stores::compare(&run, cluster.servers(), state_dir, &model).await?;
    }
    reader.read_to_the_end(&run, cluster).await?;
    let mut faults = run.faults().clone();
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
